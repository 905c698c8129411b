package worker

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/connection/redisurl"
	"github.com/compozy/temporal-redis/internal/environ"
)

// This file decides which Temporal namespace is in the names of the plugin's keys. Options.TemporalNamespace comes first,
// then the first client or worker, and then the variable TEMPORAL_NAMESPACE. The choice is final once Redis is open.

var errNoNamespace = fmt.Errorf("worker: %w: the plugin does not know the workers' Temporal namespace, which is part of its keys; "+
	"give the plugin to client.Dial before you use it, or set %s or Options.TemporalNamespace, for example to %q",
	ErrInvalidOptions, environ.TemporalNamespace, client.DefaultNamespace)

// bindNamespace binds the plugin to the Temporal namespace of a client or worker. It returns an error if the
// plugin is bound to another one.
func (p *Plugin) bindNamespace(namespace string) error {
	if p.options.Redis.Namespace != "" {
		return nil // the program has set the names of the keys
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.namespace == "" || p.namespace == namespace {
		p.namespace, p.knowsKeys = namespace, true
		return nil
	}

	boundByFirstUse := !p.onClient.Load() && p.options.TemporalNamespace == ""
	if boundByFirstUse {
		return fmt.Errorf("worker: the plugin was used before this client of Temporal namespace %q was dialed, and so has the keys of %q; "+
			"call client.Dial before methods like Plugin.Store, or set Options.TemporalNamespace", namespace, p.namespace)
	}
	return fmt.Errorf("worker: the plugin serves Temporal namespace %q and the client has %q; "+
		"create one plugin per namespace, or set Options.Redis.Namespace to share keys", p.namespace, namespace)
}

// openKeys is open for a caller that uses keys. It fails if the plugin would have to guess their prefix, because locks and
// invalidations under a wrong prefix reach nobody.
func (p *Plugin) openKeys(ctx context.Context) (*runtime, error) {
	p.mu.Lock()
	wouldGuess := !p.knowsKeys && !p.closed
	p.mu.Unlock()
	if wouldGuess {
		return nil, errNoNamespace
	}
	return p.open(ctx)
}

// namespaceVariable returns the value of TEMPORAL_NAMESPACE, or "".
func (o Options) namespaceVariable() string {
	namespace, _ := o.Environment(environ.TemporalNamespace)
	return namespace
}

// determinesKeys reports whether the plugin can use keys without a client or worker: either the options or the environment
// name their prefix, or no other process can see them.
func (o Options) determinesKeys() bool {
	isShared := func(url string) bool {
		target, _ := redisurl.Parse(url)
		return target.Kind != redisurl.Embedded
	}
	isPrivate := o.Redis.Client == nil && !isShared(o.Redis.URL) && !slices.ContainsFunc(o.LockURLs, isShared)
	return isPrivate || cmp.Or(o.Redis.Namespace, o.TemporalNamespace, o.namespaceVariable()) != ""
}
