package payloads

import (
	"context"
	"errors"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/outage"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/redisstate"
)

// waitLimit bounds most waits for Redis. After it Temporal repeats a workflow task, and an activity whose
// arguments are not read yet is given back.
const waitLimit = time.Minute

type startKey struct{}

// OfStart marks the context with which a client starts a workflow.
func OfStart(ctx context.Context) context.Context { return context.WithValue(ctx, startKey{}, true) }

// waitToStore returns the context in which payloads are stored. The result of an activity and the arguments
// of a start exist nowhere else, so they wait until their own context ends.
func waitToStore(ctx context.Context) (_ context.Context, done func()) {
	if activitytask.WorkerOf(ctx) != nil || ctx.Value(startKey{}) != nil {
		return ctx, holdUpActivities(ctx)
	}
	return context.WithTimeout(ctx, waitLimit)
}

// waitToRetrieve returns the context in which payloads are read. It ends when the activity's worker begins
// to stop, if they are still not read a moment later.
func waitToRetrieve(ctx context.Context) (_ context.Context, done func()) {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	worker := activitytask.WorkerOf(ctx)
	if worker == nil {
		return ctx, cancel
	}
	goOn := holdUpActivities(ctx)
	forget := context.AfterFunc(worker.Stopping, func() { time.AfterFunc(writeTimeout, cancel) })
	return ctx, func() {
		forget()
		goOn()
		cancel()
	}
}

// slow is the time after which a payload counts as waiting for Redis.
const slow = 100 * time.Millisecond

// holdUpActivities gives the activity that ctx belongs to more time and frees its slot, unless done is
// called soon.
func holdUpActivities(ctx context.Context) (done func()) {
	worker := activitytask.WorkerOf(ctx)
	if worker == nil {
		return func() {}
	}
	return activitytask.IfSlow(slow, func(ended <-chan struct{}) {
		defer activitytask.PayloadWaits()()
		slot := worker.Slot()
		slot.StepAside()
		defer slot.Leave()
		<-ended
	})
}

// writeTimeout bounds the first try to write a payload.
const writeTimeout = 3 * time.Second

// whileAvailable returns a context for one try, which ends as soon as Redis is known to be away.
func whileAvailable(ctx context.Context, conn *redisstate.Conn) (_ context.Context, done func()) {
	ctx, cancel := context.WithTimeout(outage.NewContext(ctx, func(context.Context, error) bool { return false }), writeTimeout)
	end := activitytask.IfSlow(slow, func(ended <-chan struct{}) {
		for {
			changed := conn.Health().Changed()
			if !conn.Health().Available() {
				cancel()
			}
			select {
			case <-changed:
			case <-ended:
				return
			}
		}
	})
	return ctx, func() {
		end()
		cancel()
	}
}

// throughOutages returns a context in which calls of a store wait for Redis.
func throughOutages(ctx context.Context, conn *redisstate.Conn) context.Context {
	var retry backoff.Backoff
	return outage.NewContext(ctx, func(ctx context.Context, err error) bool {
		if !errors.Is(err, redisstate.ErrUnavailable) && !errors.Is(err, redisstate.ErrDenied) {
			return false
		}
		if retry.Wait(ctx) != nil {
			return false
		}
		// The monitor stops at Close, and the next call then says so.
		within, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_ = conn.Health().AwaitAvailable(within)
		return ctx.Err() == nil
	})
}
