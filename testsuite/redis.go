package testsuite

import (
	"crypto/rand"
	"testing"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// ownRedis is the embedded Redis of one environment. It has a random password, and a proxy that
// simulates outages.
type ownRedis struct {
	server   *miniredis.Miniredis
	proxy    *faultproxy.Proxy
	password string
}

// startRedis starts a Redis and stops it at the end of the test.
func startRedis(t testing.TB) *ownRedis {
	t.Helper()
	r := &ownRedis{server: miniredis.NewMiniRedis(), password: rand.Text()}
	r.server.RequireAuth(r.password)
	check(t, r.server.Start())
	t.Cleanup(r.server.Close)
	r.server.ClockTTL(true)
	r.proxy = faultproxy.Start(t, r.server.Addr())
	return r
}

func (r *ownRedis) url() string { return "redis://:" + r.password + "@" + r.proxy.Addr() }

// stop makes the proxy reset each connection at its next command.
func (r *ownRedis) stop() { r.proxy.ResetCommands() }

func (r *ownRedis) start() { r.proxy.Heal() }
