package interceptors_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
)

func checkout(ctx workflow.Context, ref redisstate.Ref) (int, error) {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute,
		RetryPolicy:         &temporal.RetryPolicy{MaximumAttempts: 2, InitialInterval: time.Millisecond},
	})
	ctx = interceptors.WithTask(interceptors.WithConfig(ctx, ref), "charge-card")
	var amount int
	err := workflow.ExecuteActivity(ctx, "charge").Get(ctx, &amount)
	return amount, err
}

// workflowID is the id of every workflow in Temporal's test environment.
const workflowID = "default-test-workflow-id"

func ended(ev notifier.Event) bool { return ev.EndsWorkflow() }

// describe formats the events, one a line.
func describe(events []notifier.Event) []string {
	var lines []string
	for _, ev := range events {
		name := ev.TaskID
		if name == "" {
			name = "workflow"
		}
		lines = append(lines, fmt.Sprintf("%s %s attempt=%d final=%v", name, ev.Status, ev.Attempt, ev.Final))
	}
	return lines
}

func TestWorkflowPublishesEveryStatus(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		activity func(context.Context) (int, error)
		policy   interceptors.Policy
		want     []string
	}{
		"of a successful activity": {
			activity: charge,
			want: []string{
				"workflow RUNNING attempt=0 final=false",
				"charge-card PENDING attempt=0 final=false",
				"charge-card RUNNING attempt=1 final=false",
				"charge-card SUCCESS attempt=1 final=false",
				"charge-card SUCCESS attempt=0 final=true",
				"workflow SUCCESS attempt=0 final=true",
			},
		},
		"of a critical activity": {
			activity: charge,
			policy:   interceptors.Critical,
			want: []string{
				"workflow RUNNING attempt=0 final=false",
				"charge-card PENDING attempt=0 final=false",
				"charge-card RUNNING attempt=1 final=false",
				"charge-card SUCCESS attempt=1 final=false",
				"charge-card SUCCESS attempt=0 final=true",
				"workflow SUCCESS attempt=0 final=true",
			},
		},
		"of failed attempts": {
			activity: func(context.Context) (int, error) { return 0, errors.New("no money") },
			want: []string{
				"workflow RUNNING attempt=0 final=false",
				"charge-card PENDING attempt=0 final=false",
				"charge-card RUNNING attempt=1 final=false",
				"charge-card FAILED attempt=1 final=false",
				"charge-card RUNNING attempt=2 final=false",
				"charge-card FAILED attempt=2 final=false",
				"charge-card FAILED attempt=0 final=true",
				"workflow FAILED attempt=0 final=true",
			},
		},
		"except for activities with Status Off": {
			activity: charge,
			policy:   interceptors.Policy{Status: interceptors.Off},
			want: []string{
				"workflow RUNNING attempt=0 final=false",
				"workflow SUCCESS attempt=0 final=true",
			},
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			env.RegisterWorkflow(checkout)
			env.RegisterActivityWithOptions(c.activity, activity.RegisterOptions{Name: "charge"})
			refs := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 42}})
			env.ExecuteWorkflow(func(ctx workflow.Context, ref redisstate.Ref) (int, error) {
				return checkout(interceptors.WithPolicy(ctx, c.policy), ref)
			}, refs[0])
			if !env.IsWorkflowCompleted() {
				t.Fatal("the workflow did not complete")
			}
			if got := describe(env.Events(t.Context(), workflowID, ended)); !slices.Equal(got, c.want) {
				t.Errorf("got\n%v\nwant\n%v", got, c.want)
			}
		})
	}
}

func TestEachActivityCallHasItsOwnTaskKey(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(doNothing, activity.RegisterOptions{Name: "step"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
		for range 2 {
			if err := workflow.ExecuteActivity(ctx, "step").Get(ctx, nil); err != nil {
				return err
			}
		}
		return nil
	})
	seen := map[string]int{}
	for _, ev := range env.Events(t.Context(), workflowID, ended) {
		if ev.TaskID != "" {
			seen[ev.TaskKey()]++
		}
	}
	// Each of the two calls has PENDING, RUNNING, SUCCESS and a final SUCCESS.
	if len(seen) != 2 {
		t.Fatalf("got the task keys %v; want 2", seen)
	}
	for key, n := range seen {
		if n != 4 {
			t.Errorf("%s: got %d events; want 4", key, n)
		}
	}
}

func TestWorkflowPublishesResultsThatArriveAtItsEnd(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(doNothing, activity.RegisterOptions{Name: "step"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
		future := workflow.ExecuteActivity(ctx, "step")
		// The main coroutine ends before the plugin's coroutine sees the result.
		return workflow.Await(ctx, future.IsReady)
	})
	events := env.Events(t.Context(), workflowID, ended)
	if !slices.Contains(describe(events), "step SUCCESS attempt=0 final=true") {
		t.Errorf("got %v; want the activity's final status", describe(events))
	}
}

func TestWorkflowCanPinAndDeleteConfigs(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	refs := env.SaveConfigs(
		redisstate.Entry{ID: "a", Value: chargeConfig{Amount: 1}},
		redisstate.Entry{ID: "b", Value: chargeConfig{Amount: 2}},
	)
	env.ExecuteWorkflow(func(ctx workflow.Context) ([]redisstate.Ref, error) {
		pinned, err := activities.PinConfigs(ctx, "b", "a")
		if err != nil {
			return nil, err
		}
		n, err := activities.DeleteConfigs(ctx, "a", "b", "never-there")
		if err == nil && n != 2 {
			err = fmt.Errorf("got %d deleted configs; want 2", n)
		}
		return pinned, err
	})
	var pinned []redisstate.Ref
	if err := env.GetWorkflowResult(&pinned); err != nil {
		t.Fatal(err)
	}
	if want := []redisstate.Ref{refs[1], refs[0]}; !slices.Equal(pinned, want) {
		t.Errorf("got %v; want %v", pinned, want)
	}
	if _, err := env.Store().Get(t.Context(), redisstate.ID("a")); !errors.Is(err, redisstate.ErrNotFound) {
		t.Errorf("got %v for a deleted config; want ErrNotFound", err)
	}
}

func TestProgressIsPublishedForItsTask(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(func(ctx context.Context) error {
		return activities.Progress(ctx, map[string]int{"done": 7})
	}, activity.RegisterOptions{Name: "step"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
		return workflow.ExecuteActivity(interceptors.WithTask(ctx, "named"), "step").Get(ctx, nil)
	})
	if err := env.GetWorkflowError(); err != nil {
		t.Fatal(err)
	}
	for _, ev := range env.Events(t.Context(), workflowID, ended) {
		if ev.Kind == notifier.KindProgress && ev.TaskID == "named" && string(ev.Data) == `{"done":7}` && ev.Call == 1 {
			return
		}
	}
	t.Error("got no progress event of the task")
}

func TestCallsOfATaskPublishTheirRounds(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "step"})
	env.ExecuteWorkflow(func(ctx workflow.Context) (err error) {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
		for _, width := range []int{2, 1, 2} {
			var calls []workflow.Future
			for range width {
				calls = append(calls, workflow.ExecuteActivity(interceptors.WithTask(ctx, "named"), "step"))
			}
			for _, call := range calls {
				err = errors.Join(err, call.Get(ctx, nil))
			}
		}
		return errors.Join(err, workflow.ExecuteActivity(ctx, "step").Get(ctx, nil))
	})
	if err := env.GetWorkflowError(); err != nil {
		t.Fatal(err)
	}
	var rounds, ends [7]int64 // by call, and by round
	for _, ev := range env.Events(t.Context(), workflowID, ended) {
		if ev.Final {
			rounds[ev.Call], ends[ev.Round] = ev.Round, max(ends[ev.Round], ev.RoundEnd)
		}
	}
	if rounds != [7]int64{1: 1, 2: 1, 3: 3, 4: 4, 5: 4, 6: 6} || ends != [7]int64{1: 2, 3: 3, 4: 5, 6: 6} {
		t.Errorf("got the rounds %v and the ends %v; want the calls 1 to 2, 3, 4 to 5, and 6", rounds, ends)
	}
}
