// Package redisstate stores workflow data in Redis:
//
//   - [Store]: configs, which workflows pass by reference, and metadata
//   - [Cache]: rows of the application's database that are read often
//   - [Sessions]: values that the activities of one workflow run share
//   - [Counters]: numbers that all processes share
//
// A config is a JSON document stored under an id. Saving it returns a [Ref]: the id and the SHA-256
// digest of the canonical JSON. Workflows pass the Ref around, so the content stays out of their
// histories.
//
//	options, err := redisstate.OptionsFromEnv(redisstate.Options{}, nil)
//	conn, err := redisstate.Connect(ctx, options)
//	store, err := redisstate.NewStore(conn.Client(), options)
//	refs, err := store.Set(ctx, redisstate.Entry{ID: "order-17/charge", Workflow: "order-17", Value: charge})
//	charge, ref, err := redisstate.For[Charge](store).Get(ctx, refs[0].Key())
//
// Each process keeps the JSON of the configs that it reads by Ref in its near cache. A decoded value belongs to its
// caller. With the plugin, get the store from Plugin.Store.
//
// # Promises
//
//   - Reading by Ref returns the JSON value that was saved, with sorted members, or an error. Overwriting an id
//     keeps the previous version readable by its refs. The one exception, many writers of the
//     same id, is described at [Store.Set].
//   - Every config expires, by default after 24 hours. Reading extends its TTL in the background,
//     unless [Options.FixedTTL] is set; Extend and ExtendWorkflow extend it immediately. The plugin also
//     extends it while an open workflow uses it. Only Delete, DeleteWorkflow and Redis itself can remove it earlier.
//   - If Redis has an evicting policy, a write that would make it evict keys fails with [ErrUnavailable], and a
//     [Cache] stores no more states. This needs the command INFO, and does not apply to another program's cache.
//   - [Options.Source] restores configs that Redis lost. The readers of a key in one process share one call of the
//     Source, unless it takes over 5 s. The Source is not called during a Redis outage. Its result never replaces
//     what Redis has, and a read by Ref never gets different content.
//   - A call with an invalid entry writes nothing.
//   - errors.Is tells you what to do. [ErrUnavailable] is transient. [ErrDenied] needs an operator.
//     [ErrNotFound] means that the config has to be saved again. The other errors affect only one
//     value or one call.
//   - Errors, logs, metrics, spans and key names contain no passwords and no values. Errors
//     contain at most the first 200 bytes of an id.
//
// # Connections
//
// [Options.URL], or the variable REDIS_URL, has one of these forms. Write rediss instead of redis
// for TLS. The default port is 6379, and 26379 for sentinels:
//
//	redis://[user][:password]@host[:port][/db]
//	unix://[user][:password]@/path/of/socket[?db=0]
//	redis+sentinel://[user][:password]@host[:port],...[/master[/db]]
//	redis+cluster://[user][:password]@host[:port],...
//	embedded://[name]
//
// Percent-encode special characters in user, password and path. Parameters follow '?' and are
// joined by '&': db, client_name, dial_timeout, read_timeout, write_timeout, pool_timeout,
// idle_timeout (durations like 3s), pool_size, min_idle_conns, max_retries. Options in code
// override the URL.
//
// embedded runs a Redis inside the process, for tests and demos. Connections of that process with the same name share
// it. Closing the last of them stops it and discards its data. It has no memory limit, and each command takes longer
// with each key.
//
// A slow or distant Redis counts as unavailable. A round trip must take less than 1 s, or 250 ms on a Cluster, and a
// sentinel must accept a connection and respond within 1 s. Opening a connection must take less than dial_timeout and
// read_timeout. If it takes over a second, activities wait for some seconds after a worker has started or lost its
// connections.
//
// With TLS, a timeout of a new connection makes the client test that server before further handshakes, so that an overloaded
// Redis can catch up. The test is a handshake that Redis rejects at little cost, and logs as "Error accepting a client
// connection". New connections wait while a test takes over 0.5 s, and can time out. If that happens twice after Redis has
// responded again, they wait for a test that shows no queue at all, even if slow commands are the cause. They also wait for that
// if a handshake takes 0.1 s more than the distance explains, and its first command times out after over 0.5 s. 30 to 60 s
// after the first response, the client lets them pass for 10 s, and then until the next timeout. Open connections are not
// affected.
//
// On Windows, the plugin replaces dead connections only as far as it does for [Options.Client].
//
// [Conn.Inspect] examines the server when a process starts, and [Conn.Check] tests whether it responds
// now. [Conn.Health], once started, continuously tracks whether Redis is available.
//
// # Not for
//
//   - Secret ids: every user of Redis can see key names.
//   - Large configs: see [Options.MaxConfigBytes].
//   - Configs that you cannot regenerate: Redis may lose its most recent writes.
//   - Locks and events: see packages locking and notifier.
package redisstate

// # Reading a config
//
// Get with a digest looks in these places, in this order:
//
//  1. the near cache of this process, without querying Redis
//  2. config:<id>, the current content, if it has this digest
//  3. config:<id>@<digest>, a previous version
//  4. Options.Source
//
// If none has it, the error is a MissingError that wraps ErrNotFound. Get without a digest reads
// config:<id>, then calls the Source.
//
// The content of a digest never changes, so the near cache needs no invalidation for reads by
// Ref.
//
// # Writing
//
// New configs take one round trip. Store.Set describes what overwriting costs, and what happens
// with concurrent writers of an id.

// The files, by subject:
//
//	options*.go, keyring.go  Options, their environment variables, and the encryption keys
//	conn*.go                 Conn: creates the client, reports its health, and inspects the server's settings
//	clusternode.go           the client for one node of a Cluster
//	backend.go               the client, settings and telemetry that all stores share
//	codec.go                 turns values into JSON and back
//	cache*.go                Cache, for the rows of a database; package internal/statecache has its algorithm
//	session*.go              the values that the activities of one run share
//	counters*.go             counters and gauges
//
// These files implement configs:
//
//	interfaces.go      ConfigStore and the other interfaces of a store
//	config.go, key.go  Entry, Config, Key and Ref
//	store*.go          Store, which passes each call on to the files below
//	reader.go          reads from the near cache (near.go) and from Redis
//	source.go          loads the configs that are no longer in Redis
//	writer*.go         writes configs, and keeps the previous version of an id
//	index.go           lists the configs of each workflow
//	extender.go        extends the TTLs of the configs that are read
//	configkeys.go      works on the keys of configs without decoding their values
