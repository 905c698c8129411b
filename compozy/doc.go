// Package compozy implements Compozy's own interfaces for task configs, locks, notifications and
// streams on top of this module, so that Compozy can replace each implementation in one line:
//
//	var configs services.ConfigStore = compozy.NewConfigStore(store, compozy.Options[task.Config]{TTL: cfg.Worker.ConfigStoreTTL})
//	var locks cache.LockManager = compozy.NewLockManager[cache.Lock](manager, compozy.LockOptions{})
//
// # Promises
//
//   - Methods behave like Compozy's. Errors have the messages that its callers look for, for
//     example "config not found for taskExecID <id>". [errors.Is] also finds [ErrNotFound] and
//     [redisstate.ErrNotFound] in them.
//   - [ConfigStore.Get] returns a new copy, which Compozy may modify.
//   - Deleting a config that does not exist is not an error.
//   - Close closes only the adapter. The store and its client stay open.
//   - Errors contain ids, as Compozy's do, but no values.
//
// Lock errors have Compozy's messages, and errors.Is matches cache.ErrLockNotAcquired and the
// others by message. Locks are renewed until they are released, even if the context passed to
// Acquire is canceled. [Lock.IsHeld] checks the clock, so it is correct even after the process was
// suspended.
//
// Unlike in Compozy's Badger store, a config expires (see [Options.TTL]). A config has at most
// [redisstate.Options.MaxConfigBytes], and ids are 1 to 1024 bytes of UTF-8. JSON with a duplicate
// key is an error.
//
// # Notifications and streams
//
// This sample imports Compozy's package engine/core as enginecore, because the file of initStreamPublisher uses the
// name core for another package.
//
//	client, _, err := plugin.Redis(ctx)
//	publisher, err := plugin.Publisher(ctx)
//	hub, err := plugin.Subscriber(ctx)
//	var notifications cache.NotificationSystem = compozy.NewNotificationSystem(client, publisher, hub,
//		compozy.NotificationOptions[cache.Message, cache.NotificationMetrics]{
//			Message: func(m compozy.Message) cache.Message { return cache.Message(m) },
//			Metrics: func(m compozy.NotificationMetrics) cache.NotificationMetrics {
//				return cache.NotificationMetrics{MessagesPublished: m.MessagesPublished} // and the others
//			},
//		})
//	var streams streaming.Publisher = compozy.NewStreamPublisher(publisher, hub,
//		compozy.StreamOptions[enginecore.ID, streaming.Event, streaming.Envelope]{
//			Event: func(e streaming.Event) (string, any) { return string(e.Type), e.Data },
//			Envelope: func(e compozy.Envelope[enginecore.ID]) streaming.Envelope {
//				return streaming.Envelope{ID: e.ID, ExecID: e.ExecID, Type: streaming.EventType(e.Type), Timestamp: e.Timestamp, Data: e.Data}
//			},
//		})
//
// The channel workflow:<id> also carries the plugin's status events. Its subscribers receive each stream event as a
// progress event whose data is {"stream_type": ..., "data": ...}. If an execution has the same id as a workflow, [StreamPublisher.Replay]
// also returns that workflow's status events, which Channel(id) does not carry.
//
// An execution that has only stream events does not appear in lists of workflows. When Redis gets full, its events are
// deleted along with the events of successful workflows.
//
// Compozy's routers receive live events only if their pub/sub provider uses the client of plugin.Redis.
//
// # New code
//
// This package is not for new code, which should use the other packages directly. [redisstate.ConfigStore] has refs,
// which always resolve to the same content, and a near cache; here each read decodes a new copy. [locking] has
// leases with a context and a fencing token. [notifier] has subscriptions that start with the current
// state and report lost events.
package compozy
