// Package leak has the exceptions for goleak that the tests share.
//
// Not for goroutines of this module, which must end before the test does.
package leak

import "go.uber.org/goleak"

// DeadDial ignores go-redis' attempts to reach a server that is down. They stop up to a second after the client's
// Close, since pool.tryDial sleeps that long between two attempts, and goleak does not wait that long.
func DeadDial() goleak.Option {
	return goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9/internal/pool.(*ConnPool).tryDial")
}
