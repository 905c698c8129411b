//go:build integration

package lossy

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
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

// network is the faults between the clients and each server.
type network struct {
	breakShare float64 // the share of requests, and of replies, at which the connection breaks
	faultproxy.Roughness
}

var (
	// lossy loses replies and cuts pipelines, but no request overtakes an earlier one of its client.
	lossy = network{breakShare: 0.05}
	// rough also delays, reorders and repeats requests, and delivers some after their retry or release.
	rough = network{
		breakShare: 0.005, MaxDelay: 25 * time.Millisecond, LateShare: 0.04, RepeatShare: 0.3, MaxLateness: 80 * time.Millisecond,
	}
)

// withoutRepeats returns the network in which the server gets only the copies of a request that the client has sent.
func (n network) withoutRepeats() network {
	n.RepeatShare = 0
	return n
}

var (
	// lengthFactor multiplies the steps of each client.
	lengthFactor = 1
	// roughFor is for how long the workloads on the rough network are run again, with new faults.
	roughFor time.Duration
	// catchUpWithin is how long subscribers may take to get the last events, once the faults have ended.
	catchUpWithin = time.Minute
)

var must = testinfra.Must

func TestMain(m *testing.M) {
	logging.Disable()
	slog.SetDefault(slog.New(slog.DiscardHandler))
	leak.Main(m)
}

func TestCaches_counters_locks_and_events_stay_correct_when_replies_are_lost(t *testing.T) {
	runAll(t, lossy, seed.Get(), map[string]func(*trial){
		"cache":                 readsSeeAllCommits,
		"counters":              incrementsCountOnce,
		"lock":                  exclusion{masters: 1, resources: 1, steps: 30}.run,
		"lock on three masters": exclusion{masters: 3, resources: 1, steps: 30}.run,
		"limit":                 exclusion{masters: 1, resources: 1, steps: 30, permits: 3}.run,
		"events":                delivery{logLength: 10_000}.run,
		"events in a short log": delivery{logLength: 16, isTrimmed: true}.run,
	})
}

func TestPromises_hold_when_requests_are_late(t *testing.T) {
	workloads := map[string]func(*trial){
		"cache":                 readsSeeAllCommits,
		"configs":               readsSeeAllWrites,
		"counters":              incrementsCountOnce,
		"events":                delivery{logLength: 10_000}.run,
		"events in a short log": delivery{logLength: 16, isTrimmed: true}.run,
	}
	for _, masters := range []int{1, 3, 5} {
		for name, e := range map[string]exclusion{
			"lock":             {},
			"expiring lock":    {isCutOff: true},
			"limit":            {permits: 1},
			"lowered limit":    {permits: 3, isLowered: true},
			"hold":             {isHold: true},
			"hold of a permit": {permits: 2, isHold: true},
		} {
			e.masters, e.resources, e.steps = masters, 1, 12
			workloads[fmt.Sprintf("%s on %d", name, masters)] = e.run
		}
	}
	// These two concentrate on rare orders of requests.
	workloads["split votes"] = func(t *trial) {
		t.network.LateShare = 0 // delays are enough, and allow more handovers
		exclusion{masters: 3, resources: 8, steps: 90, isHasty: true}.run(t)
	}
	workloads["overtaken waiters"] = func(t *trial) {
		t.network.LateShare = 0.2
		exclusion{masters: 1, resources: 90, steps: 10, permits: 1}.run(t)
	}
	end := time.Now().Add(roughFor)
	for round := uint64(0); round == 0 || (time.Now().Before(end) && !t.Failed()); round++ {
		t.Run(fmt.Sprint("round ", round), func(t *testing.T) { runAll(t, rough, seed.Get()+round, workloads) })
	}
}

func runAll(t *testing.T, n network, seed uint64, workloads map[string]func(*trial)) {
	t.Helper()
	var late atomic.Int64
	t.Cleanup(func() {
		if n.LateShare > 0 && late.Load() == 0 && !t.Failed() {
			t.Error("the histories have no late request")
		}
	})
	for name, workload := range workloads {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Logf("SEED=%d", seed)
			workload(&trial{T: t, network: n, lateRequests: &late, random: rand.New(rand.NewPCG(seed, 0))})
		})
	}
}

// trial is one run of a workload. The workload starts servers, adds clients, and calls run.
type trial struct {
	*testing.T
	network      network
	proxies      []*faultproxy.Proxy
	clients      []func()
	lateRequests *atomic.Int64 // of all trials on this network

	mu     sync.Mutex
	random *rand.Rand
}

// startRedis starts a server, and returns the address of its proxy.
func (t *trial) startRedis() string { return t.addProxy(redistest.Start(t)) }

// addProxy returns the address at which clients reach a server through the trial's network.
func (t *trial) addProxy(server *redistest.Server) string {
	proxy := faultproxy.Start(t, server.Addr())
	t.proxies = append(t.proxies, proxy)
	return proxy.Addr()
}

// connect returns a connection with the retries and timeouts of a worker.
func (t *trial) connect(addr string) redis.UniversalClient {
	return t.connectWith(redisstate.Options{URL: "redis://" + addr})
}

func (t *trial) connectWith(options redisstate.Options) redis.UniversalClient {
	conn, err := redisstate.Connect(t.Context(), options)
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

// run runs all clients concurrently. The faults last until the clients are done, and it returns when the last late
// request has arrived.
func (t *trial) run() {
	for i, proxy := range t.proxies {
		roughness := t.network.Roughness
		if i%3 != 0 { // when the near masters disagree, the slowest requests decide
			roughness.MaxDelay /= 5
		}
		proxy.BreakAtRandom(t.network.breakShare, t.random.Uint64())
		proxy.Roughen(roughness, t.random.Uint64())
	}
	var clients sync.WaitGroup
	for _, run := range t.clients {
		clients.Go(run)
	}
	clients.Wait()
	for _, proxy := range t.proxies {
		proxy.Heal()
		testinfra.Eventually(t, "the late requests have arrived", func() bool { return !proxy.HasLateRequests() })
	}
	if t.Failed() {
		t.FailNow()
	}
	for _, proxy := range t.proxies {
		t.lateRequests.Add(int64(proxy.Counts().Late))
		if t.network == lossy { // the rough network breaks too few connections for each history to have some
			t.wantSome("lost replies", int64(proxy.Counts().RepliesLost))
			t.wantSome("cut requests", int64(proxy.Counts().RequestsCut))
		}
	}
}

func (t *trial) isRough() bool { return t.network.LateShare > 0 }

// wantSome fails a history that has shown nothing, for example because all calls returned errors.
func (t *trial) wantSome(what string, n int64) {
	t.Helper()
	t.Log(n, what)
	if n <= 0 {
		t.Errorf("the history has no %s", what)
	}
}

func (t *trial) pauseUpTo(longest time.Duration) {
	<-time.After(time.Duration(t.randomBelow(int64(longest))))
}

// oneIn reports true once in n calls, on average.
func (t *trial) oneIn(n int64) bool { return t.randomBelow(n) == 0 }

func (t *trial) randomBelow(n int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.random.Int64N(n)
}
