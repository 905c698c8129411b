package interceptors_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

// onServer returns options for a miniredis whose keys the test can change.
func onServer(t *testing.T) (*miniredis.Miniredis, testsuite.Options) {
	t.Helper()
	server := miniredis.RunT(t)
	return server, testsuite.Options{Plugin: worker.Options{
		Redis: redisstate.Options{URL: "redis://" + server.Addr(), NearCacheBytes: -1},
	}}
}

// keyOf returns the key whose name ends in suffix.
func keyOf(t *testing.T, server *miniredis.Miniredis, suffix string) string {
	t.Helper()
	for _, key := range server.Keys() {
		if strings.HasSuffix(key, suffix) {
			return key
		}
	}
	t.Fatalf("no key ends in %s: %v", suffix, server.Keys())
	return ""
}

// oneAttempt returns a workflow that runs the activity "act" as task "t", without retries.
func oneAttempt(p interceptors.Policy) func(workflow.Context) error {
	return func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
			StartToCloseTimeout: time.Minute,
			RetryPolicy:         &temporal.RetryPolicy{MaximumAttempts: 1},
		})
		return workflow.ExecuteActivity(interceptors.WithPolicy(interceptors.WithTask(ctx, "t"), p), "act").Get(ctx, nil)
	}
}

func TestPanicsAndBinaryErrorsArePublishedAsFailures(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		activity func(context.Context) error
		want     string // of the first attempt's end
	}{
		"a panic": {
			activity: func(context.Context) error { panic("boom") },
			want:     "t FAILED attempt=1 final=false",
		},
		"an error text that is not UTF-8": {
			activity: func(context.Context) error { return errors.New("tool said \xff\xfe") },
			want:     "t FAILED attempt=1 final=false",
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			env.RegisterActivityWithOptions(c.activity, activity.RegisterOptions{Name: "act"})
			env.ExecuteWorkflow(oneAttempt(interceptors.Policy{}))
			lines := describe(env.Events(t.Context(), workflowID, ended))
			if !slices.Contains(lines, c.want) || !slices.Contains(lines, "t FAILED attempt=0 final=true") {
				t.Errorf("got the events %q; want %q and a final failure", lines, c.want)
			}
		})
	}
}

// Key functions are part of the program, so they can panic too.
func TestPanicOfAKeyFunctionIsPublishedAsAFailure(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{
		LockKey: func(activity.Info) (string, error) { panic("boom") },
	}})
	env.RegisterActivityWithOptions(doNothing, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(oneAttempt(interceptors.Critical))
	if err := env.GetWorkflowError(); err == nil || !strings.Contains(err.Error(), "boom") {
		t.Errorf("got %v; want the panic", err)
	}
	lines := describe(env.Events(t.Context(), workflowID, ended))
	if !slices.Contains(lines, "t FAILED attempt=1 final=false") {
		t.Errorf("got the events %q; want a failure of the first attempt", lines)
	}
}

func TestInvalidCallsAreNotRetried(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		ref    func(redisstate.Ref) redisstate.Ref
		policy interceptors.Policy
		want   string
	}{
		"a reference without a digest": {
			ref:  func(r redisstate.Ref) redisstate.Ref { return redisstate.Ref{ID: r.ID} },
			want: interceptors.ConfigUnusable,
		},
		"an invalid lock mode": {policy: interceptors.Policy{Lock: 77}, want: interceptors.PolicyInvalid},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
			env.RegisterActivity(charge)
			ref := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 1}})[0]
			if c.ref != nil {
				ref = c.ref(ref)
			}
			env.SetCall(ref, "", c.policy)
			_, err := env.ExecuteActivity(charge)
			wantFinal(t, err, c.want)
		})
	}
}

// Errors that no retry can fix are non-retryable, even if the user's code only returns them.
func TestPermanentErrorsAreNonRetryable(t *testing.T) {
	t.Parallel()
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	env.RegisterActivity(charge)
	text := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: "not an object"})[0]
	for want, ref := range map[string]redisstate.Ref{interceptors.ConfigUnusable: text, activities.PluginMisuse: {}} {
		env.SetCall(ref, "", interceptors.Policy{})
		_, err := env.ExecuteActivity(charge)
		wantFinal(t, err, want)
	}
}

func TestPinConfigsIsNotRetriedOnAKeyOfAnotherType(t *testing.T) {
	t.Parallel()
	server, o := onServer(t)
	env := testsuite.NewActivityEnvironment(t, o)
	activities.Register(env)
	env.SaveConfigs(redisstate.Entry{ID: "bad", Value: 1})
	key := keyOf(t, server, "config:bad")
	server.Del(key)
	server.HSet(key, "a", "b")
	_, err := env.ExecuteActivity(activities.PinConfigsName, []string{"bad"})
	if app := applicationError(t, err); !app.NonRetryable() {
		t.Errorf("got the retryable error %v", err)
	}
}

// The SDK's session activities run as long as their session. If they took the lock, no critical
// activity of the workflow could run.
func TestSessionActivitiesTakeNoLock(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"internalSessionCreationActivity", "internalSessionCompletionActivity"} {
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{DefaultPolicy: interceptors.Critical}})
		locked := true
		env.RegisterActivityWithOptions(func(ctx context.Context) error {
			_, locked = locking.FromContext(ctx)
			return nil
		}, activity.RegisterOptions{Name: name, DisableAlreadyRegisteredCheck: true})
		if _, err := env.ExecuteActivity(name); err != nil {
			t.Fatal(err)
		}
		if locked {
			t.Errorf("%s ran with the lock", name)
		}
	}
}

func TestLongTaskNamesAreTruncatedBetweenCharacters(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(doNothing, activity.RegisterOptions{Name: "act"})
	long := strings.Repeat("\u00e4", interceptors.MaxTaskBytes/2) // exactly as long as the limit
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
		for _, name := range []string{"x" + long + "truncated", "bad\xff" + "utf"} {
			if err := workflow.ExecuteActivity(interceptors.WithTask(ctx, name), "act").Get(ctx, nil); err != nil {
				return err
			}
		}
		return nil
	})
	if err := env.GetWorkflowError(); err != nil {
		t.Fatal(err)
	}
	seen := map[string]int{}
	for _, ev := range env.Events(t.Context(), workflowID, ended) {
		seen[ev.TaskID]++
	}
	first := callheader.TaskName("x" + long + "truncated")
	if want := map[string]int{"": 2, first: 4, "bad\ufffdutf": 4}; !maps.Equal(seen, want) {
		t.Errorf("got the events by task %v; want %v", seen, want)
	}
}
