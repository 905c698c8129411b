// Package worker is the Temporal plugin that connects workers to Redis. Most programs import the root package,
// temporalredis, instead. This package has all options:
//
//	plugin, err := worker.NewPlugin(worker.Options{})
//	c, err := client.Dial(client.Options{Plugins: []client.Plugin{plugin}})
//	w := sdkworker.New(c, "compozy", sdkworker.Options{})
//
// # Queue limits
//
// [Options.QueueLimits] limits how many activities of a task queue run across all workers:
//
//	worker.Options{QueueLimits: map[string]worker.Limit{"anthropic": {Concurrency: 20}}}
//
// A worker takes a permit before it polls, so the backlog stays in Temporal, with its order and priorities.
//
// # States of a plugin
//
//	new        NewPlugin has validated the options; nothing is connected
//	running    a worker has started (which connects and checks Redis), or the program
//	           has called a method like Store (which connects without a check)
//	draining   the worker is stopping: it no longer polls, and its activities finish
//	closed     after Close; final
//
// The plugin sets WorkerStopTimeout to 30 s if it is unset, so a stop waits for running activities. The plugin itself
// needs up to 11 s more.
//
// # Promises
//
//   - One plugin serves any number of clients and workers of one Temporal namespace. It may be on a client, on
//     its workers, or on both, and takes effect once.
//   - Redis stays open while an activity runs.
//   - A worker does not start if Redis denies access because of its password, its permissions or TLS. If Redis is
//     unavailable, the worker starts, logs a warning, and is not ready until Redis is available.
//   - /readyz responds with 503 while the Redis of the configs, or a majority of the lock masters, is unavailable
//     or denies access.
//
// # Not for
//
//   - Two Temporal namespaces. Create a plugin for each.
//   - Keys that other programs also write. Give those another prefix.
package worker

// A stopping worker waits up to 1 s for its open polls, before Temporal learns of the shutdown and may cancel them
// (frontend.enableCancelWorkerPollsOnShutdown, the default from server 1.33). After the SDK has drained, the plugin hands
// its requeued activities over to other workers, and sends the remaining events. Each of the two takes up to 5 s.
