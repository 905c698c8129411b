package interceptors

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/queuelimit"
	"github.com/compozy/temporal-redis/notifier"
)

// stopped is a host that has stopped when the first attempts begin.
type stopped struct{ attempts int } // that find it stopped

func (s *stopped) Enter() (Resources, func(), error) {
	if s.attempts > 0 {
		s.attempts--
		return Resources{}, nil, errors.New("stopped")
	}
	return Resources{}, func() {}, nil
}
func (*stopped) Publisher() notifier.Publisher { return nil }

func TestAttemptsOnAStoppedWorkerDoNotCount(t *testing.T) {
	t.Parallel()
	quiet := slog.New(slog.DiscardHandler)
	around, err := NewWorker(&stopped{attempts: 2}, Options{Logger: quiet, Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	var suite testsuite.WorkflowTestSuite
	suite.SetLogger(log.NewStructuredLogger(quiet))
	env := suite.NewTestWorkflowEnvironment()
	env.SetWorkerOptions(worker.Options{Interceptors: []interceptor.WorkerInterceptor{around}})
	entered := 0
	alwaysFails := func() error {
		entered++
		return errNoMoney
	}
	env.RegisterActivityWithOptions(alwaysFails, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
			StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 5},
		})
		return workflow.ExecuteActivity(WithPolicy(ctx, Policy{Pause: On}), "act").Get(ctx, nil)
	})
	if err := env.GetWorkflowError(); err == nil || entered != 5 {
		t.Errorf("got %d runs of the code, %v; want 5", entered, err)
	}
}

func TestRequeueDelayGrowsToFiveTimesRetryDelay(t *testing.T) {
	t.Parallel()
	w := &workerInterceptor{options: Options{RetryDelay: time.Second}}
	for attempt, mean := range map[int32]time.Duration{1: time.Second, 3: 3 * time.Second, 100: 5 * time.Second} {
		for range 100 {
			if got := w.retryDelay(attempt); got < mean*3/4 || got >= mean*5/4 {
				t.Errorf("attempt %d: got %v; want within a quarter of %v", attempt, got, mean)
			}
		}
	}
}

func TestAttempt_under_a_queue_limit_waits_for_the_master_of_that_limit(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change             attemptChange
		waits, leavesEarly bool
	}{
		"it would time out in the backlog": {change: func(*attempt) {}, waits: true},
		"it has no such timeout":           {change: func(a *attempt) { a.header.TimesOutInQueue = false }, waits: true, leavesEarly: true},
		"the worker has lost all masters":  {change: monitors{lacksMaster: true, isOutage: true}.attach, waits: true, leavesEarly: true},
		"the master works":                 {change: monitors{}.attach, leavesEarly: true},
		"its policy has Pause off":         {change: hasPauseOff},
		"its code has started":             {change: func(a *attempt) { a.codeStarted = true }},
	} {
		a := secondAttempt(t, new(retryServer), monitors{lacksMaster: true}.attach)
		a.queueLimit = queueLimit{name: "queue", pool: new(queuelimit.Pool)}
		a.header.Attempts, a.header.TimesOutInQueue = new(int32(retryAttempts)), true
		test.change(a)
		waits, leavesEarly := a.redisIsUnavailable(), a.waiter.requeuer.leavesOutage(time.Now().Add(-briefOutage))
		if waits != test.waits || leavesEarly != test.leavesEarly {
			t.Errorf("%s: it waits: %t, and leaves early: %t; want %t and %t", name, waits, leavesEarly, test.waits, test.leavesEarly)
		}
	}
}
