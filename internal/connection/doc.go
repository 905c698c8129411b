// Package connection has no code. Its folders connect to Redis and decide whether it serves:
//
//	redisurl   parses REDIS_URL
//	redisdial  opens connections, with TLS or without
//	sentinel   finds the master behind sentinels, and leaves one that they have replaced
//	batch      sends several commands in one round trip
//	bus        shares one pub/sub connection among listeners
//	redishook  records spans, durations and slow operations
//	redislog   takes the lines of go-redis into our log
//	rediserr   says what an error means; outages.go lists the replies that count as an outage
//	health     says whether a Redis is up, degraded or down
//	outage     lets a call wait for the end of an outage
//	backoff    computes the waits between attempts
//
// redisstate.Connect puts them together.
package connection
