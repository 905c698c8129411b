package worker

import (
	"context"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/notifier"
)

// workerHost gives the interceptors of a worker access to the runtime. That of a replay has a plugin
// that is never open: a replay neither runs activities nor publishes.
type workerHost struct{ plugin *Plugin }

// Enter counts a running activity, so that Close does not close Redis under it.
func (h workerHost) Enter() (interceptors.Resources, func(), error) {
	p := h.plugin
	p.mu.Lock()
	defer p.mu.Unlock()
	rt := p.rt
	if rt == nil {
		return interceptors.Resources{}, nil, ErrNotRunning
	}
	p.uses++
	release := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.uses--
	}
	return interceptors.Resources{
		Store: rt.store, Sessions: rt.sessions, Locks: rt.locks, Publisher: rt.publisher, TemporalNamespace: rt.temporalNamespace,
		Health: rt.configs.Health(), LockHealth: rt, Temporal: p.temporal,
	}, release, nil
}

// Publisher returns the publisher, or nil while Redis is not open.
func (h workerHost) Publisher() notifier.Publisher {
	if rt := h.plugin.current(); rt != nil {
		return rt.publisher
	}
	return nil
}

// clientHost gives the client's interceptors access to the runtime. It opens Redis if no worker
// has done so.
type clientHost struct{ workerHost }

func (h clientHost) Publisher() notifier.Publisher {
	rt, err := h.plugin.open(context.Background())
	if err != nil {
		h.plugin.options.Logger.Warn("event not published", "op", "publish", "family", "events", "error", err)
		return nil
	}
	return rt.publisher
}
