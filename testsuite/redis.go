package testsuite

import (
	"crypto/rand"
	"testing"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// FlushRedis deletes all data in the environment's Redis, like FLUSHALL. Call it from an activity to test whether
// Options.Source regenerates the configs. Configs that the process has read by reference stay in its memory, unless
// Plugin.Redis.NearCacheBytes is -1. FlushRedis fails the test if Plugin.Redis selects another Redis.
func (h *harness) FlushRedis() {
	h.t.Helper()
	h.requireOwnRedis("FlushRedis").server.FlushAll()
}

// StopRedis simulates an outage of the environment's Redis until StartRedis: it resets connections
// at their next command, and keeps the data. Call it from the test, from an activity, or at a
// point of a workflow's virtual time:
//
//	env.RegisterDelayedCallback(env.StopRedis, time.Minute)
//	env.RegisterDelayedCallback(env.StartRedis, 11*time.Minute)
//
// Activities wait for Redis in virtual time, and resume after it is back, with a delay of at most a tenth of the
// time they waited. StopRedis fails the test if Plugin.Redis selects another Redis.
func (h *harness) StopRedis() {
	h.t.Helper()
	h.requireOwnRedis("StopRedis").stop()
}

// StartRedis ends the outage that StopRedis started.
func (h *harness) StartRedis() {
	h.t.Helper()
	h.requireOwnRedis("StartRedis").start()
}

func (h *harness) requireOwnRedis(op string) *ownRedis {
	h.t.Helper()
	if h.ownRedis == nil {
		h.t.Fatalf("testsuite: %s is for the environment's own Redis; leave Plugin.Redis.URL and Client unset", op)
	}
	return h.ownRedis
}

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
