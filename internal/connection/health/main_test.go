package health

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

// replyError is an error reply of Redis.
type replyError string

func (r replyError) Error() string { return string(r) }
func (replyError) RedisError()     {}

// Results of probes.
var (
	succeeds      = result{usable: true}
	noConnection  = result{err: &net.OpError{Op: "dial", Err: errors.New("connection refused")}}
	timesOut      = result{err: context.DeadlineExceeded}
	outOfMemory   = result{err: replyError("OOM command not allowed")}
	denied        = result{err: replyError("WRONGPASS C4n4ry")}
	partialOutage = result{usable: true, err: noConnection.err}
)

// testMonitor is a started monitor whose probes have the result that the test sets, for use with
// synctest.
type testMonitor struct {
	*Monitor
	log     telemetrytest.Log
	metrics *telemetry.Metrics

	mu     sync.Mutex
	result result
	probes int
	during func(ctx context.Context) // called in each probe; may be nil
	pool   atomic.Pointer[redis.PoolStats]
}

// testOptions returns options with a registry of their own, and without a log.
func testOptions(t *testing.T) Options {
	t.Helper()
	tel, err := telemetry.New(telemetry.Config{Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	space, err := keys.NewSpace("ns", "")
	if err != nil {
		t.Fatal(err)
	}
	return Options{Address: "redsi:6379", Name: "configs", Space: space, Log: slog.New(slog.DiscardHandler), Metrics: tel.Metrics}
}

func closeNothing() {}

// start returns a monitor that is up.
func start(t *testing.T) *testMonitor {
	t.Helper()
	m := startWith(t, succeeds)
	m.want(t, Up, rediserr.ReasonNone)
	return m
}

// startWith returns a monitor after its first probe.
func startWith(t *testing.T, first result) *testMonitor {
	t.Helper()
	m := &testMonitor{result: first}
	m.pool.Store(&redis.PoolStats{})
	o := testOptions(t)
	o.Log = slog.New(slog.NewTextHandler(&m.log, nil))
	m.metrics = o.Metrics
	m.Monitor = newMonitor(m.fakeProbe, closeNothing, m.pool.Load, o)
	m.Start()
	t.Cleanup(m.Close)
	synctest.Wait() // for the first probe
	return m
}

func (m *testMonitor) fakeProbe(ctx context.Context) result {
	m.mu.Lock()
	defer m.mu.Unlock() // probesReturn and probeCount wait for the end of a probe
	m.probes++
	if m.during != nil {
		m.during(ctx)
	}
	return m.result
}

func (m *testMonitor) probesReturn(r result) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.result = r
}

func (m *testMonitor) probeCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.probes
}

// step is how far the helpers advance the time in one step.
const step = 10 * time.Millisecond

// probesIn returns how many probes there are in a time, with traffic in each step.
func (m *testMonitor) probesIn(d time.Duration, traffic func(*testMonitor)) int {
	before := m.probeCount()
	for range d / step {
		traffic(m)
		synctest.Sleep(step)
	}
	return m.probeCount() - before
}

func (m *testMonitor) awaitProbe() {
	before := m.probeCount()
	for m.probeCount() == before {
		synctest.Sleep(step)
	}
}

func (m *testMonitor) want(t *testing.T, state State, reason rediserr.Reason) {
	t.Helper()
	if got := m.Status(); got.State != state || got.Reason != reason || m.Available() != (state != Down) {
		t.Fatalf("got %v (%s); want %v (%s)", got.State, got.Reason, state, reason)
	}
}

func (m *testMonitor) commandSucceeds() { m.Observe(nil, rediserr.OK) }
func (m *testMonitor) commandFails()    { m.Observe(redis.ErrPoolTimeout, rediserr.Unavailable) }

// outage has probes return r, and waits until the monitor is down.
func (m *testMonitor) outage(t *testing.T, r result) {
	t.Helper()
	m.probesReturn(r)
	m.commandFails()
	synctest.Sleep(2 * retryEvery)
	m.want(t, Down, rediserr.ReasonOf(r.err))
}

// levels returns the level of each line of a log.
func levels(log string) (all []string) {
	for line := range strings.Lines(log) {
		_, rest, _ := strings.Cut(line, "level=")
		level, _, _ := strings.Cut(rest, " ")
		all = append(all, level)
	}
	return all
}
