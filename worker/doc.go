// Package worker is the Temporal plugin that puts Redis under a worker. Most
// users import nothing else:
//
//	plugin, err := worker.NewPlugin(worker.Options{})
//	c, err := client.Dial(client.Options{Plugins: []client.Plugin{plugin}})
//	w := sdkworker.New(c, "compozy", sdkworker.Options{})
//
// States of a plugin:
//
//	new      -> NewPlugin checked the options; nothing is connected
//	running  -> a worker started (which connects and checks Redis), or the program
//	            called a method like Store (which connects without a check)
//	draining -> the worker stops: it no longer polls, and its activities finish
//	closed   -> Close; final
//
// Promises:
//   - One plugin serves any number of clients and workers of one Temporal namespace. It may be
//     on a client, on its workers, or on both, and acts once.
//   - Redis stays open while an activity runs.
//   - A worker does not start if Redis refuses its password, its permissions or TLS. If Redis
//     is away, the worker starts, logs a warning, and is not ready until Redis answers.
//   - /readyz answers 503 while the Redis of the configs, or a majority of the lock masters, is
//     away or refuses the user.
//
// Not for: two Temporal namespaces at once (make a plugin for each), or keys that other programs
// write, too (give those another prefix).
package worker
