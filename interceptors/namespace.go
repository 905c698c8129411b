package interceptors

import (
	"errors"

	"github.com/compozy/temporal-redis/notifier"
)

// A plugin that is not on the client does not learn the worker's Temporal namespace, so its keys may belong to another
// namespace. The two namespaces would share configs, locks and events. So a worker that finds such a mismatch runs only
// activities that need no Redis, and publishes nothing.

var errNamespace = errors.New("put the plugin on the worker's client, or set its Options.TemporalNamespace")

// noPublisher drops events, so that activities.Progress does not fail.
type noPublisher struct{}

func (noPublisher) Publish(notifier.Event) error { return nil }

// pluginMisuse equals activities.PluginMisuse. It is the type of the non-retryable error that an activity gets if its
// context has no store or session.
const pluginMisuse = "PluginMisuse"
