// Package connection has no code. Its folders connect to Redis and decide whether it is available:
//
//	redisurl   parses REDIS_URL
//	redisdial  opens connections, with or without TLS
//	sentinel   finds the master behind sentinels, and disconnects from a replaced one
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
package connection
