package activities_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/temporal"
	sdktestsuite "go.temporal.io/sdk/testsuite"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

// workflowID is the id of every workflow in Temporal's test environment.
const workflowID = "default-test-workflow-id"

// longWait is longer than the default life of a config.
const longWait = 5 * 24 * time.Hour

// keepHarness is a workflow environment. The clock of its Redis advances with the workflow's
// time.
type keepHarness struct {
	*testsuite.WorkflowEnvironment
	server     *miniredis.Miniredis
	extensions int
	stored     []redisstate.Ref
}

func newKeepHarness(t *testing.T) *keepHarness {
	t.Helper()
	k := &keepHarness{server: miniredis.RunT(t)}
	client := redis.NewClient(&redis.Options{Addr: k.server.Addr()})
	t.Cleanup(func() { _ = client.Close() })
	k.WorkflowEnvironment = testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{
		Redis:  redisstate.Options{Client: client, NearCacheBytes: -1},
		Logger: slog.New(slog.DiscardHandler),
	}})
	k.SetTestTimeout(time.Minute)
	k.RegisterActivityWithOptions(func(ctx context.Context) (int, error) {
		config, err := activities.Config[chargeConfig](ctx)
		if err != nil {
			return 0, err
		}
		return config.Amount, nil
	}, activity.RegisterOptions{Name: "charge"})
	for hour := range int(longWait / time.Hour) {
		k.RegisterDelayedCallback(func() { k.server.FastForward(time.Hour) }, time.Duration(hour+1)*time.Hour-time.Minute)
	}
	k.SetOnActivityStartedListener(func(info *activity.Info, _ context.Context, _ converter.EncodedValues) {
		if info.ActivityType.Name == activities.ExtendConfigsName {
			k.extensions++
		}
	})
	k.stored = k.SaveConfigs(
		redisstate.Entry{ID: "charge", Workflow: workflowID, Value: chargeConfig{Amount: 41}},
		redisstate.Entry{ID: "charge", Workflow: workflowID, Value: chargeConfig{Amount: 42}},
	)
	return k
}

// waitThenCharge waits for longer than configs live, and then runs an activity with each
// reference.
func waitThenCharge(ctx workflow.Context, refs []redisstate.Ref) (total int, err error) {
	if err := workflow.Sleep(ctx, longWait-2*time.Hour); err != nil {
		return 0, err
	}
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
	})
	for _, ref := range refs {
		var amount int
		if err := workflow.ExecuteActivity(interceptors.WithConfig(ctx, ref), "charge").Get(ctx, &amount); err != nil {
			return 0, err
		}
		total += amount
	}
	return total, nil
}

func keepWaitThenCharge(ctx workflow.Context, refs []redisstate.Ref) (total int, err error) {
	stop := activities.KeepConfigs(ctx, 0)
	defer stop()
	return waitThenCharge(ctx, refs)
}

func TestKeepConfigs_keeps_configs_of_a_waiting_workflow(t *testing.T) {
	t.Parallel()
	k := newKeepHarness(t)
	k.ExecuteWorkflow(keepWaitThenCharge, k.stored)
	var total int
	if err := k.GetWorkflowResult(&total); err != nil || total != 83 {
		t.Fatalf("got %d, %v; want 83", total, err)
	}
	if want := int((longWait-2*time.Hour)/activities.DefaultKeepEvery) + 1; k.extensions != want {
		t.Errorf("got %d extensions; want %d", k.extensions, want)
	}
}

func TestKeepConfigs_keeps_the_session_of_its_run(t *testing.T) {
	t.Parallel()
	k := newKeepHarness(t)
	own, other := k.Session(workflowID, "default-test-run-id"), k.Session(workflowID, "another run")
	if err := errors.Join(own.Set(t.Context(), "step", 1), other.Set(t.Context(), "step", 1)); err != nil {
		t.Fatal(err)
	}
	k.ExecuteWorkflow(keepWaitThenCharge, k.stored)
	if _, err := own.Get(t.Context(), "step"); err != nil {
		t.Error(err)
	}
	if _, err := other.Get(t.Context(), "step"); !errors.Is(err, redisstate.ErrNotFound) || !strings.Contains(err.Error(), "reset") {
		t.Errorf("got %v for another run; want ErrNotFound, with a reset as a possible cause", err)
	}
}

func TestKeepConfigs_keeps_a_session_without_configs_and_after_a_read(t *testing.T) {
	t.Parallel()
	k := newKeepHarness(t)
	k.server.FlushAll()
	session := k.Session(workflowID, "default-test-run-id")
	testinfra.Must(t, session.Set(t.Context(), "step", 1))
	k.ExecuteWorkflow(func(ctx workflow.Context) error {
		defer activities.KeepConfigs(ctx, 48*time.Hour)()
		return workflow.Sleep(ctx, time.Minute)
	})
	for range 2 {
		_, err := session.Get(t.Context(), "step")
		testinfra.Must(t, err)
		k.server.FastForward(47 * time.Hour)
	}
}

func TestKeepConfigs_is_one_task_that_waits_for_no_lock(t *testing.T) {
	t.Parallel()
	k := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	k.HoldLock("customer")
	k.HoldLock("default-test-namespace/" + workflowID)
	k.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = interceptors.WithPolicy(interceptors.WithLock(ctx, "customer"), interceptors.Critical)
		defer activities.KeepConfigs(interceptors.WithTask(ctx, "report"), time.Hour)()
		return workflow.Sleep(ctx, 150*time.Minute)
	})
	succeeded := 0
	for _, ev := range k.Events(t.Context(), workflowID, notifier.Event.EndsWorkflow) {
		if ev.ActivityType != "" && ev.TaskID != "keep configs" {
			t.Errorf("got an event of the task %q", ev.TaskID)
		}
		if ev.ActivityType != "" && ev.Final && ev.Status == notifier.StatusSuccess {
			succeeded++
		}
	}
	if succeeded != 3 {
		t.Errorf("got %d extensions; want 3", succeeded)
	}
}

func TestConfigs_expire_without_KeepConfigs(t *testing.T) {
	t.Parallel()
	k := newKeepHarness(t)
	k.ExecuteWorkflow(waitThenCharge, k.stored)
	app, ok := errors.AsType[*temporal.ApplicationError](k.GetWorkflowError())
	if !ok || app.Type() != interceptors.ConfigNotFound {
		t.Fatalf("got %v; want ConfigNotFound", k.GetWorkflowError())
	}
}

// warningLog is a Temporal logger that records warnings.
type warningLog struct {
	quiet
	warnings chan string
}

func (n warningLog) Warn(text string, fields ...any) {
	n.warnings <- fmt.Sprint(append([]any{text}, fields...)...)
}

func TestKeepConfigs_warns_if_the_workflow_has_no_configs(t *testing.T) {
	t.Parallel()
	const onlySession = "another, and it has a session"
	for owner, want := range map[string]int{"": 2, "another": 2, workflowID: 0, onlySession: 0} {
		t.Run("owner "+owner, func(t *testing.T) {
			t.Parallel()
			k := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			k.SaveConfigs(redisstate.Entry{ID: "charge", Workflow: owner, Value: chargeConfig{Amount: 42}})
			log := warningLog{warnings: make(chan string, 10)}
			var suite sdktestsuite.WorkflowTestSuite
			suite.SetLogger(log)
			env := suite.NewTestWorkflowEnvironment()
			env.SetWorkerOptions(sdkworker.Options{Plugins: []sdkworker.Plugin{k.Plugin()}})
			if owner == onlySession {
				env.RegisterDelayedCallback(func() {
					if err := k.Session(workflowID, "default-test-run-id").Set(t.Context(), "step", 1); err != nil {
						t.Error(err)
					}
				}, time.Minute)
			}
			env.ExecuteWorkflow(func(ctx workflow.Context) error {
				stop := activities.KeepConfigs(ctx, time.Hour)
				defer stop()
				return workflow.Sleep(ctx, 150*time.Minute)
			})
			if err := env.GetWorkflowError(); err != nil {
				t.Fatal(err)
			}
			close(log.warnings)
			warned := 0
			for text := range log.warnings {
				if !strings.Contains(text, "redisstate.Entry.Workflow") {
					t.Errorf("got the warning %s", text)
				}
				warned++
			}
			if warned != want {
				t.Errorf("got %d warnings; want %d", warned, want)
			}
		})
	}
}

func TestKeepConfigs_stops(t *testing.T) {
	t.Parallel()
	for name, run := range map[string]func(ctx workflow.Context) error{
		"when stop is called": func(ctx workflow.Context) error {
			stop := activities.KeepConfigs(ctx, time.Hour)
			if err := workflow.Sleep(ctx, 90*time.Minute); err != nil {
				return err
			}
			stop()
			stop() // a second call does nothing
			return workflow.Sleep(ctx, 10*time.Hour)
		},
		"when its context ends": func(ctx workflow.Context) error {
			inner, cancel := workflow.WithCancel(ctx)
			activities.KeepConfigs(inner, time.Hour)
			if err := workflow.Sleep(ctx, 90*time.Minute); err != nil {
				return err
			}
			cancel()
			return workflow.Sleep(ctx, 10*time.Hour)
		},
		"when the run ends": func(ctx workflow.Context) error {
			activities.KeepConfigs(ctx, time.Hour)
			if err := workflow.Sleep(ctx, 90*time.Minute); err != nil {
				return err
			}
			return workflow.NewContinueAsNewError(ctx, "next")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := newKeepHarness(t)
			k.ExecuteWorkflow(run)
			var next *workflow.ContinueAsNewError
			if err := k.GetWorkflowError(); err != nil && !errors.As(err, &next) {
				t.Fatal(err)
			}
			if k.extensions != 2 {
				t.Errorf("got %d extensions; want 2", k.extensions)
			}
		})
	}
}
