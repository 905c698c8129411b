package interceptors

import (
	"errors"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
)

func TestPolicy(t *testing.T) {
	t.Parallel()
	o := Options{DefaultPolicy: Policy{Status: Off}, Policies: map[string]Policy{"charge": Critical, "quiet": {Status: Off}, "loud": {Status: On}}}
	cases := map[string]struct {
		activity string
		call     Policy
		want     Policy
	}{
		"the default policy overrides the built-in one": {
			activity: "other", want: Policy{Lock: Off, Status: Off},
		},
		"the policy of a type overrides the default": {
			activity: "loud", want: Policy{Lock: Off, Status: On},
		},
		"Critical changes only the lock": {
			activity: "charge", want: Policy{Lock: On, Status: Off},
		},
		"the policy of a call overrides all": {
			activity: "charge", call: Policy{Lock: Off, Config: On, Pause: Off},
			want: Policy{Config: On, Lock: Off, Status: Off, Pause: Off},
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := o.policy(c.activity, c.call); got != c.want {
				t.Errorf("got %+v; want %+v", got, c.want)
			}
		})
	}
}

// The default policy does not apply to the plugin's own activities.
func TestDefaultPolicyExcludesThePluginsActivities(t *testing.T) {
	t.Parallel()
	name := ownPrefix + "ExtendConfigs"
	general := Policy{Config: On, Lock: On, LockKey: "tenant", Status: Off, Pause: Off}
	if got, want := (&Options{DefaultPolicy: general}).policy(name, Policy{}), (Policy{Config: Off, Lock: Off, Status: Off, Pause: Off}); got != want {
		t.Errorf("got %+v; want %+v", got, want)
	}
	if got := (&Options{DefaultPolicy: general, Policies: map[string]Policy{name: Critical}}).policy(name, Policy{}); got.Lock != On {
		t.Errorf("got %+v; want the lock of its type's policy", got)
	}
}

func TestValidateNamesEveryInvalidOption(t *testing.T) {
	t.Parallel()
	err := Options{
		RetryDelay:    time.Millisecond,
		DefaultPolicy: Policy{Lock: 7},
		Policies:      map[string]Policy{"": {}, "charge": {Status: 9}},
		Pause:         Pause{Hold: Off, HoldFor: -1, HoldSlots: -1},
	}.Validate()
	if !errors.Is(err, ErrInvalidOptions) {
		t.Fatalf("got %v; want ErrInvalidOptions", err)
	}
	for _, part := range []string{"Pause.HoldFor", "Pause.HoldSlots", "RetryDelay", "policy of the default: ", "Lock:Mode(7)", "empty activity type", `activity type "charge": `, "Status:Mode(9)"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("the error does not name %q: %v", part, err)
		}
	}
	if err := (Options{}).Validate(); err != nil {
		t.Errorf("got %v for the zero value", err)
	}
}

func TestRetryDelayGrowsToFiveTimesTheOption(t *testing.T) {
	t.Parallel()
	w := &workerInterceptor{options: Options{RetryDelay: time.Second}}
	for attempt, mean := range map[int32]time.Duration{1: time.Second, 3: 3 * time.Second, 100: 5 * time.Second} {
		for range 100 {
			if got := w.retryDelay(attempt); got < mean/2 || got >= mean*3/2 {
				t.Errorf("attempt %d: got %v; want half to one and a half times %v", attempt, got, mean)
			}
		}
	}
}

func TestReasonIsOneBoundedLine(t *testing.T) {
	t.Parallel()
	long := reasonOf(errors.New("first\nsecond\t" + strings.Repeat("ü", 1024)))
	if len(long) > 1024 || strings.ContainsAny(long, "\n\t") || !strings.HasPrefix(long, "first second ü") {
		t.Errorf("got %d bytes: %q", len(long), long)
	}
}

func TestWorkflowLockKey(t *testing.T) {
	t.Parallel()
	info := func(ns, id string) activity.Info {
		i := activity.Info{Namespace: ns}
		i.WorkflowExecution.ID = id
		return i
	}
	a, errA := workflowLockKey(info("a", "b/c"))
	b, errB := workflowLockKey(info("a/b", "c"))
	if errA != nil || errB != nil || a == b {
		t.Errorf("two workflows have the lock %q (%v, %v)", a, errA, errB)
	}
	long, err := workflowLockKey(info("default", strings.Repeat("x", 5000)))
	if err != nil || len(long) > 100 {
		t.Errorf("got a lock name of %d bytes, %v for a long id", len(long), err)
	}
	if _, err := workflowLockKey(info("default", "")); !errors.Is(err, errNoWorkflow) {
		t.Errorf("got %v for an activity without a workflow", err)
	}
}
