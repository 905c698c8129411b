package workflowrun

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/log"
	sdktest "go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
)

// The SDK gives each coroutine of a workflow a turn, and repeats that until none makes progress. If the observer causes
// one turn more or less, the workflow's commands can change their order, and released histories no longer replay. Few
// recorded histories show such a change, so this test counts the turns of generated workflows.
//
// testdata/turns.txt has a line for each seed, and was recorded with release 0.17.0. If you change the generator, record
// the file with that release's results.go again.
func TestResultObserver_causes_the_turns_of_released_versions(t *testing.T) {
	t.Parallel()
	recorded, err := os.ReadFile("testdata/turns.txt")
	testinfra.Must(t, err)
	lines := strings.Split(strings.TrimSpace(string(recorded)), "\n")

	for seed, want := range lines {
		w := &generatedWorkflow{random: rand.New(rand.NewPCG(uint64(seed), 1)), publishedIn: make(map[int64]int)}
		if got := w.execute(t); got != want {
			t.Errorf("seed %d: got %q; want %q", seed, got, want)
		}
	}
}

// generatedWorkflow takes random steps in several coroutines. Its activity calls are timers and futures that it sets itself.
type generatedWorkflow struct {
	random *rand.Rand
	run    *inbound

	unset      []workflow.Settable // the results of the calls that wait for setResults
	coroutines int                 // those that still take steps

	turn        int
	stepsIn     []int         // the turn in which each step has started
	publishedIn map[int64]int // the turn in which the result of each call was published
}

// wrappedFuture is a future as a program's interceptor returns it.
type wrappedFuture struct{ workflow.Future }

// execute runs the workflow, and describes what has happened in which turn.
func (w *generatedWorkflow) execute(t *testing.T) string {
	t.Helper()
	w.run = &inbound{worker: workerOf(w, nil, nil)}
	suite := new(sdktest.WorkflowTestSuite)
	suite.SetLogger(log.NewStructuredLogger(slog.New(slog.DiscardHandler)))
	env := suite.NewTestWorkflowEnvironment()
	env.SetWorkerOptions(worker.Options{DeadlockDetectionTimeout: time.Minute})
	env.SetTestTimeout(time.Minute)

	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		w.run.sdk, w.run.info = sdkside.Direct(ctx), workflow.GetInfo(ctx)
		w.run.refs.info = w.run.info
		w.startCoroutine(ctx, 0)
		w.startCoroutine(ctx, 0)
		return workflow.Await(ctx, func() bool { // the SDK calls this function once in each turn
			w.turn++
			return w.coroutines == 0
		})
	})
	testinfra.Must(t, env.GetWorkflowError())

	digest := sha256.Sum256(fmt.Append(nil, w.stepsIn, w.publishedIn))
	return fmt.Sprintf("%d turns, %d results, digest %.4x", w.turn, len(w.publishedIn), digest)
}

func (w *generatedWorkflow) Publish(ev notifier.Event) error {
	w.publishedIn[ev.Call] = w.turn
	return nil
}

func (w *generatedWorkflow) startCoroutine(ctx workflow.Context, depth int) {
	const steps = 6
	w.coroutines++
	workflow.Go(ctx, func(ctx workflow.Context) {
		ctx, cancel := workflow.WithCancel(ctx)
		for range steps {
			w.stepsIn = append(w.stepsIn, w.turn)
			if w.random.IntN(9) > 0 {
				w.step(ctx, depth)
				continue
			}
			cancel() // the calls so far end together
			ctx, cancel = workflow.NewDisconnectedContext(ctx)
		}
		w.coroutines--
	})
}

func (w *generatedWorkflow) step(ctx workflow.Context, depth int) {
	const maxDepth = 2
	switch w.random.IntN(8) {
	case 0, 1:
		w.call(ctx)
	case 2:
		future := w.call(ctx)
		w.setResults()
		_ = future.Get(ctx, nil)
	case 3:
		w.blockInCallback(ctx)
	case 4:
		w.setResults()
	case 5:
		if depth < maxDepth {
			w.startCoroutine(ctx, depth+1)
		}
	case 6:
		w.run.results.publishReady(ctx)
	case 7:
		_ = workflow.Sleep(ctx, w.delay())
	}
}

// blockInCallback works in the callback of a Selector, and then blocks there. The SDK does not count that work as
// progress, so only the observer can cause the next turn.
func (w *generatedWorkflow) blockInCallback(ctx workflow.Context) {
	workflow.NewSelector(ctx).AddFuture(workflow.NewTimer(ctx, w.delay()), func(workflow.Future) {
		if w.random.IntN(2) == 0 {
			w.call(ctx)
		}
		w.setResults()
		_ = workflow.Sleep(ctx, w.delay())
	}).Select(ctx)
}

func (w *generatedWorkflow) call(ctx workflow.Context) workflow.Future {
	future, result := workflow.NewFuture(ctx)
	switch w.random.IntN(6) {
	case 0:
		result.SetError(workflow.ErrCanceled)
	case 1, 2:
		w.unset = append(w.unset, result)
	case 3:
		future = wrappedFuture{workflow.NewTimer(ctx, w.delay())}
	default:
		future = workflow.NewTimer(ctx, w.delay())
	}
	w.run.calls++
	event := notifier.Event{TaskID: "task", Call: w.run.calls}
	w.run.results.observe(ctx, &activityCall{run: w.run, future: future, event: event})
	return future
}

func (w *generatedWorkflow) setResults() {
	w.random.Shuffle(len(w.unset), func(i, j int) { w.unset[i], w.unset[j] = w.unset[j], w.unset[i] })
	for _, result := range w.unset {
		result.SetError(workflow.ErrCanceled)
	}
	w.unset = nil
}

func (w *generatedWorkflow) delay() time.Duration {
	return time.Duration(1+w.random.IntN(3)) * time.Second
}
