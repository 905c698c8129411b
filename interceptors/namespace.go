package interceptors

import (
	"errors"

	"github.com/compozy/temporal-redis/notifier"
)

// A plugin that is not on the client does not learn the worker's Temporal namespace, so its keys may belong to another
// namespace. The two namespaces would share configs, locks and events. So such a worker runs only what needs no Redis,
// and publishes nothing.

var errNamespace = errors.New("put the plugin on the worker's client, or set its Options.TemporalNamespace")

// noPublisher drops events, so that activities.Progress does not fail.
type noPublisher struct{}

func (noPublisher) Publish(notifier.Event) error { return nil }

// pluginMisuse is activities.PluginMisuse, the final error of code that finds no store or session.
const pluginMisuse = "PluginMisuse"
