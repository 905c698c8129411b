// Package connection has no code. Its folders connect to Redis and decide whether it is available:
//
//	redisurl   parses REDIS_URL
//	redisdial  opens connections, with or without TLS
//	sentinel   finds the master behind sentinels, and disconnects from a replaced one
//	slotmap    finds the masters of a Cluster
//	batch      sends several commands in one round trip
//	bus        shares one pub/sub connection among listeners
//	redishook  records spans, durations and slow operations
//	redislog   redirects the log of go-redis into our log
//	rediserr   decides what an error means; outages.go lists the replies that count as an outage
//	health     decides whether a Redis is up, degraded or down
//	outage     lets a call wait for the end of an outage
//	backoff    computes the delays between attempts
//
// redisstate.Connect puts them together.
//
// A worker opens at most these connections to each node:
//
//	configs, events and limits           pool_size
//	requests for locks                   pool_size
//	waits for locks                      twice pool_size, up to 64
//	renewals after a connection failed   a quarter of pool_size, from 1 to 8
//	health probes                        2
package connection
