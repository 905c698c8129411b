//go:build integration

package lossy

import (
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
	"github.com/compozy/temporal-redis/redisstate"
)

// faultShare is the share of requests, and of replies, at which the connection breaks.
const faultShare = 0.05

// lengthFactor multiplies the steps of each client.
var lengthFactor = 1

var must = testinfra.Must

func TestMain(m *testing.M) {
	logging.Disable()
	slog.SetDefault(slog.New(slog.DiscardHandler))
	leak.Main(m)
}

func TestCaches_counters_locks_and_events_stay_correct_when_replies_are_lost(t *testing.T) {
	for name, workload := range map[string]func(*trial){
		"cache":                 readsSeeAllCommits,
		"counters":              incrementsCountOnce,
		"lock":                  exclusion{masters: 1, permits: 1}.run,
		"lock on three masters": exclusion{masters: 3, permits: 1}.run,
		"limit":                 exclusion{masters: 1, permits: 3}.run,
		"events":                delivery{logLength: 10_000}.run,
		"events in a short log": delivery{logLength: 16, isTrimmed: true}.run,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Logf("SEED=%d", seed.Get())
			workload(&trial{T: t, random: rand.New(rand.NewPCG(seed.Get(), 0))})
		})
	}
}

// trial is one run of a workload. The workload starts servers, adds clients, and calls run.
type trial struct {
	*testing.T
	proxies []*faultproxy.Proxy
	clients []func()

	mu     sync.Mutex
	random *rand.Rand
}

// startRedis starts a server, and returns the address of its proxy.
func (t *trial) startRedis() string {
	proxy := faultproxy.Start(t, redistest.Start(t).Addr())
	t.proxies = append(t.proxies, proxy)
	return proxy.Addr()
}

// connect returns a connection with the retries and timeouts of a worker.
func (t *trial) connect(addr string) redis.UniversalClient {
	conn, err := redisstate.Connect(t.Context(), redisstate.Options{URL: "redis://" + addr})
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn.Client()
}

// addClient adds a client that repeats a step, with short pauses.
func (t *trial) addClient(steps int, step func()) {
	t.clients = append(t.clients, func() {
		for left := steps * lengthFactor; left > 0 && !t.Failed(); left-- {
			step()
			t.pauseUpTo(20 * time.Millisecond)
		}
	})
}

// run runs all clients concurrently. The faults last until the clients are done.
func (t *trial) run() {
	for i, proxy := range t.proxies {
		proxy.BreakAtRandom(faultShare, seed.Get()+uint64(i))
	}
	var clients sync.WaitGroup
	for _, run := range t.clients {
		clients.Go(run)
	}
	clients.Wait()
	for _, proxy := range t.proxies {
		proxy.Heal()
	}
	if t.Failed() {
		t.FailNow()
	}
	for _, proxy := range t.proxies {
		t.wantSome("lost replies", int64(proxy.Counts().RepliesLost))
		t.wantSome("cut requests", int64(proxy.Counts().RequestsCut))
	}
}

// wantSome fails a history that has shown nothing, for example because all calls returned errors.
func (t *trial) wantSome(what string, n int64) {
	t.Helper()
	t.Log(n, what)
	if n <= 0 {
		t.Errorf("the history has no %s", what)
	}
}

func (t *trial) pauseUpTo(longest time.Duration) {
	t.mu.Lock()
	pause := time.Duration(t.random.Int64N(int64(longest)))
	t.mu.Unlock()
	<-time.After(pause)
}
