package worker

import (
	"context"
	"errors"
	"fmt"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// runtime holds the open resources. They stay open from the first use (the start of a worker, or a
// method like Store) until Close.
type runtime struct {
	options           redisstate.Options // of Redis, with the final namespace
	temporalNamespace string             // names the keys; "" if Redis.Namespace does
	connections       []*connection      // all, which are:
	configs           *connection
	masters           []*connection // those of Options.LockURLs
	lockConns         []*connection // masters, else a second one to the Redis of the configs; none if the program supplies the client
	store             *redisstate.Store
	sessions          *redisstate.Sessions
	counters          *redisstate.Counters
	locks             *locking.Manager
	publisher         *notifier.BackgroundPublisher
	hub               *notifier.Hub
}

// newRuntime creates the runtime without any network I/O.
func newRuntime(ctx context.Context, o Options, temporalNamespace string) (*runtime, error) {
	rt := new(runtime)
	if o.Redis.Namespace == "" {
		rt.temporalNamespace = temporalNamespace
		o.Redis.Namespace = keys.NamespaceFor(temporalNamespace)
	}
	rt.options = o.Redis
	tel, err := telemetry.New(telemetry.Config{Logger: o.Logger, Registerer: o.Redis.Registerer})
	if err != nil {
		return nil, fmt.Errorf("worker: %w", err)
	}
	err = rt.connect(ctx, o, tel.Metrics)
	if err == nil {
		err = rt.make(o)
	}
	if err != nil {
		return nil, fmt.Errorf("worker: %w", errors.Join(err, rt.disconnect()))
	}
	return rt, nil
}

// make makes what uses the connections. That fails only for wrong options.
func (rt *runtime) make(o Options) error {
	redis, namespace := rt.configs.Client(), o.Redis.Namespace
	var errs [6]error
	rt.store, errs[0] = redisstate.NewStore(redis, o.Redis)
	rt.sessions, errs[1] = redisstate.NewSessions(redis, o.Redis)
	rt.counters, errs[2] = redisstate.NewCounters(redis, o.Redis)
	rt.hub, errs[3] = notifier.NewSubscriber(redis, o.subscriptions(namespace))
	rt.locks, errs[4] = locking.NewQuorum(rt.lockClients(), o.locks(namespace))
	rt.publisher, errs[5] = notifier.NewPublisher(redis, o.events(namespace))
	return errors.Join(errs[:]...)
}

// closePublisher sends the events that are left, or gives them up. The publisher logs how many are lost.
func (rt *runtime) closePublisher(ctx context.Context, giveUp bool) error {
	if !giveUp {
		return rt.publisher.Close(ctx)
	}
	over, cancel := context.WithCancel(ctx)
	cancel()
	_ = rt.publisher.Close(over)
	return nil
}

// close closes all other resources. Call it once.
func (rt *runtime) close(ctx context.Context) error {
	return errors.Join(
		rt.locks.Close(ctx), rt.hub.Close(),
		rt.counters.Close(), rt.sessions.Close(), rt.store.Close(),
		rt.disconnect(),
	)
}
