package interceptors

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/connection/outage"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// An attempt waits for Redis at two places. Before the author's code begins, it waits for a short
// time and then frees its slot. In the code, a call of a store waits until the activity's context
// ends, because an error would use up an attempt.

// waitAndPrepare calls prepare, which needs Redis, until it fails for another reason than an outage
// or the attempt has waited for HoldFor.
func (a *attempt) waitAndPrepare(ctx context.Context, prepare func() error) error {
	if !a.needsRedis() {
		return nil
	}
	defer a.keepAlive(ctx)()
	o := &a.worker.options
	if o.Pause.Hold != On || a.info.IsLocalActivity || !a.pauses() {
		return prepare()
	}
	waiting, cancel := context.WithTimeout(ctx, a.spareTime(ctx, o.Pause.HoldFor))
	defer cancel()
	err := fmt.Errorf("interceptors: wait: %w", redisstate.ErrUnavailable)
	if !a.mustWait() {
		err = prepare()
	}
	for isOutage(err) && a.waitInSlot(waiting) {
		err = prepare()
	}
	return err
}

// waitInSlot waits for Redis unless too many attempts do.
func (a *attempt) waitInSlot(ctx context.Context) bool {
	w := a.worker
	defer w.inSlots.Add(-1)
	return w.inSlots.Add(1) <= int64(w.options.Pause.HoldSlots) && a.waitForRedis(ctx, 0)
}

// interrupted returns the error of an attempt whose preparation failed with err. If the context has
// ended, because the worker stops or an operator paused or reset the activity, the attempt ends as if
// its wait had timed out.
func (a *attempt) interrupted(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case cause == nil:
		return err
	case temporal.IsCanceledError(cause):
		return cause
	case a.policy.Lock == On:
		return fmt.Errorf("%w: %w", locking.ErrNotAcquired, err)
	}
	return fmt.Errorf("%w: %w", redisstate.ErrUnavailable, err)
}

// withPatience makes the calls of stores in the author's code wait for Redis. When the worker
// stops, they wait for HoldFor more.
func (a *attempt) withPatience(code context.Context) context.Context {
	if a.worker.options.Pause.Hold != On || a.policy.Pause == Off || a.info.IsLocalActivity || isOwn(a.info.ActivityType.Name) {
		return code
	}
	return outage.NewContext(code, func(ctx context.Context, err error) bool {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(code, cancel)() // ctx may outlive the activity
		refused := errors.Is(err, redisstate.ErrDenied)
		for end := time.Now().Add(time.Second); refused && a.available() && time.Now().Before(end) && ctx.Err() == nil; {
			<-time.After(checkEvery / 4) // the health monitors find out whether Redis refuses the user, or only this call
		}
		passes := errors.Is(err, redisstate.ErrUnavailable) || refused && !a.available()
		if !passes || ctx.Err() != nil {
			return false
		}
		defer a.keepAlive(code)()
		if !a.waitForRedis(ctx, a.worker.options.Pause.HoldFor) {
			return false
		}
		a.publish(code, notifier.StatusRunning, "")
		return true
	})
}

// checkEvery is the mean time between two checks of a waiting attempt whether Redis is available.
// It is random, so that not all continue at the same moment.
const checkEvery = 200 * time.Millisecond

// waitForRedis waits until Redis is not known to be away. It returns false if ctx ends before that,
// or the worker stops and grace has passed.
func (a *attempt) waitForRedis(ctx context.Context, grace time.Duration) bool {
	a.publish(ctx, notifier.StatusPaused, reasonRedis)
	metrics, began := a.worker.metrics, time.Now()
	metrics.ActivitiesHolding.Inc()
	defer func() {
		metrics.ActivitiesHolding.Dec()
		metrics.ActivityPause.WithLabelValues(telemetry.PauseHold).Add(time.Since(began).Seconds())
	}()
	stopping := a.outbound.GetWorkerStopChannel(ctx)
	var stopped <-chan time.Time
	for {
		select {
		case <-time.After(checkEvery/2 + rand.N(checkEvery)):
			if a.available() {
				return true
			}
		case <-stopping:
			stopping, stopped = nil, time.After(grace)
		case <-stopped:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

func (a *attempt) pauses() bool {
	return a.policy.pauses(a.info.ActivityType.Name, a.env.Ref != nil)
}

// available reports whether what the attempt needs is not known to be away.
func (a *attempt) available() bool {
	health := a.res.Health
	if a.policy.Lock == On || a.policy.Pause == On {
		health = a.res.LockHealth
	}
	return health == nil || health.Available()
}

// mustWait reports whether the attempt has to wait for Redis. It does not if it needs only a
// config that is in the process's memory.
func (a *attempt) mustWait() bool {
	if a.available() {
		return false
	}
	if a.policy.Lock == On || a.policy.Pause == On || a.env.Ref == nil {
		return true
	}
	near, ok := a.res.Store.(interface{ Near(redisstate.Key) bool })
	return !ok || !near.Near(a.env.Ref.Key())
}

// isOutage reports whether err means that Redis is away.
func isOutage(err error) bool {
	return errors.Is(err, redisstate.ErrUnavailable) || errors.Is(err, redisstate.ErrDenied) || errors.Is(err, redisstate.ErrClosed)
}
