package interceptors

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"

	"github.com/prometheus/client_golang/prometheus"
)

// attemptOf returns an attempt without an SDK.
func attemptOf(t *testing.T, o Options) *attempt {
	t.Helper()
	o.Logger, o.Registerer = slog.New(slog.DiscardHandler), prometheus.NewRegistry()
	made, err := NewWorker(struct{ Host }{}, o)
	if err != nil {
		t.Fatal(err)
	}
	a := &attempt{worker: made.(*workerInterceptor), info: activity.Info{Attempt: 1, ActivityType: activity.Type{Name: "act"}}}
	a.clock, _ = activitytask.Begin(t.Context(), a.info, activitytask.Call{})
	return a
}

// One function decides on both the status event and the error for Temporal.
func TestOutcomeHasStatusAndError(t *testing.T) {
	t.Parallel()
	outage, plain := fmt.Errorf("x: %w", redisstate.ErrUnavailable), errors.New("no money")
	config := func(err error) error { return fmt.Errorf("%w: %w", errConfig, err) }
	critical := Policy{Lock: On}
	const fail, pause, wait, cancel = notifier.StatusFailed, notifier.StatusPaused, notifier.StatusWaiting, notifier.StatusCanceled
	for name, test := range map[string]struct {
		err     error
		code    bool  // the author's code returned it
		cause   error // why the context ended; nil: it has not
		policy  Policy
		status  notifier.Status
		reason  string
		errType string // "" for the error unchanged
		final   bool
		counts  bool
	}{
		"success":                         {code: true, status: notifier.StatusSuccess, counts: true},
		"a failure":                       {err: plain, code: true, status: fail, reason: "no money", counts: true},
		"a failure with a type":           {err: temporal.NewApplicationError("no money", "Poor"), code: true, status: fail, reason: "no money", counts: true},
		"a context of the code's own":     {err: fmt.Errorf("request: %w", context.Canceled), code: true, status: fail, reason: "request: context canceled", counts: true},
		"a pending result":                {err: activity.ErrResultPending, code: true, status: wait, reason: "result pending", counts: true},
		"canceled":                        {err: context.Canceled, code: true, cause: temporal.NewCanceledError(), status: cancel, reason: "context canceled", counts: true},
		"the worker stops":                {err: context.Canceled, code: true, cause: errors.New("shutdown"), status: fail, reason: "context canceled", counts: true},
		"canceled in a wait":              {err: outage, cause: temporal.NewCanceledError(), status: cancel, reason: "canceled", counts: true},
		"the server's time-out":           {err: context.DeadlineExceeded, code: true, cause: context.DeadlineExceeded, status: notifier.StatusTimedOut, reason: "context deadline exceeded", counts: true},
		"Redis is away":                   {err: outage, status: pause, reason: "redis", errType: RedisUnavailable},
		"Redis refuses":                   {err: config(redisstate.ErrDenied), status: pause, reason: "redis", errType: RedisDenied},
		"an outage in the code":           {err: outage, code: true, status: pause, reason: "redis", errType: RedisUnavailable, counts: true},
		"an outage with Pause Off":        {err: outage, policy: Policy{Pause: Off}, status: fail, reason: "x: " + redisstate.ErrUnavailable.Error(), counts: true},
		"the same for a config":           {err: config(outage), policy: Policy{Pause: Off}, status: fail, counts: true},
		"the lock is held":                {err: locking.ErrNotAcquired, policy: critical, status: wait, reason: "lock", errType: LockContended},
		"the worker stops in a wait":      {err: context.Canceled, cause: errors.New("shutdown"), policy: critical, status: wait, reason: "lock", errType: LockContended},
		"an operator pauses it in a wait": {err: outage, cause: activity.ErrActivityPaused, status: pause, reason: "redis", errType: RedisUnavailable},
		"a late result":                   {code: true, cause: context.DeadlineExceeded, status: notifier.StatusTimedOut, counts: true},
		"no slot":                         {err: errNoSlot, status: wait, reason: "slot", errType: WorkerBusy},
		"the lease is lost":               {err: fmt.Errorf("%w: x", errLeaseLost), code: true, status: fail, errType: LeaseLost, counts: true},
		"a config that is gone":           {err: config(redisstate.ErrNotFound), status: fail, errType: ConfigNotFound, counts: true},
		"a config of a later release":     {err: config(redisstate.ErrNewerFormat), status: fail, errType: ConfigTooNew, counts: true},
		"a config under an unknown key":   {err: config(redisstate.ErrUnknownKey), status: fail, errType: ConfigKeyUnknown, counts: true},
		"a corrupt config":                {err: config(redisstate.ErrCorrupt), status: fail, errType: ConfigUnusable, final: true, counts: true},
		"a config of another type":        {err: config(plain), status: fail, errType: ConfigUnusable, final: true, counts: true},
		"the code found no config":        {err: redisstate.ErrNotFound, code: true, status: fail, counts: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, end := context.WithCancelCause(t.Context())
			defer end(nil)
			if test.cause != nil {
				end(test.cause)
			}
			a := attemptOf(t, Options{})
			a.policy, a.codeStarted = a.worker.options.policy("act", test.policy), test.code
			got := test.err
			if !test.code {
				got = a.interrupted(ctx, got)
			}
			status, reason, f := a.outcome(ctx, got)
			a.env.Again = true // giving back needs no server
			free := f != nil && a.giveBack(ctx, f)
			a.env.Again = false
			if f != nil {
				got = a.errorOf(f, got)
			}
			if status != test.status || test.reason != "" && reason != test.reason || free == test.counts {
				t.Errorf("got %s, %q, not counted: %v; want %s, %q", status, reason, free, test.status, test.reason)
			}
			app, isApp := got.(*temporal.ApplicationError)      //nolint:errorlint // Temporal examines the outermost error only
			if test.errType == "" && isApp && app != test.err { //nolint:errorlint // must be the same value
				t.Errorf("got the error %v; want it unchanged", got)
			}
			// The author's back-off applies to attempts that count.
			if test.errType != "" && (!isApp || app.Type() != test.errType || app.NonRetryable() != test.final || free != (app.NextRetryDelay() > 0)) {
				t.Errorf("got the error %v", got)
			}
		})
	}
}
