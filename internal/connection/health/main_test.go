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
	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, leak.DeadDial()) }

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

func optionsOf(t testing.TB, log *telemetrytest.Log) Options {
	t.Helper()
	tel, err := telemetry.New(telemetry.Config{Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	space, err := keys.NewSpace("ns", "")
	if err != nil {
		t.Fatal(err)
	}
	return Options{Name: "configs", Space: space, Log: slog.New(slog.NewTextHandler(log, nil)), Metrics: tel.Metrics}
}

func start(t *testing.T) *testMonitor {
	t.Helper()
	w := &testMonitor{result: succeeds}
	w.pool.Store(&redis.PoolStats{})
	o := optionsOf(t, &w.log)
	w.metrics = o.Metrics
	w.Monitor = newMonitor(func(ctx context.Context) result {
		w.mu.Lock()
		defer w.mu.Unlock() // set and count wait for the end of a probe
		w.probes++
		if w.during != nil {
			w.during(ctx)
		}
		return w.result
	}, func() error { return nil }, w.pool.Load, o)
	w.Start()
	t.Cleanup(func() {
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait() // for the first probe
	w.want(t, Up, "")
	return w
}

func (w *testMonitor) set(r result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.result = r
}

// probesIn returns how many probes there are in a time, while do is called every 10 ms.
func (w *testMonitor) probesIn(d time.Duration, do func()) int {
	count := func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.probes
	}
	before := count()
	for end := time.Now().Add(d); time.Now().Before(end); advance(10 * time.Millisecond) {
		do()
	}
	return count() - before
}

// advance advances the virtual time by d, and waits for all goroutines that become active until then.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (w *testMonitor) want(t *testing.T, state State, reason rediserr.Reason) {
	t.Helper()
	if got := w.Status(); got.State != state || got.Reason != reason || w.Available() != (state != Down) {
		t.Fatalf("got %v (%s); want %v (%s)", got.State, got.Reason, state, reason)
	}
}

func (w *testMonitor) fail() { w.Observe(redis.ErrPoolTimeout, rediserr.Unavailable) }

// outage has probes return r, and waits until the monitor is down.
func (w *testMonitor) outage(t *testing.T, r result) {
	t.Helper()
	w.set(r)
	w.fail()
	advance(2 * retryEvery)
	w.want(t, Down, rediserr.ReasonOf(r.err))
}

func levels(log string) (all string) {
	for line := range strings.Lines(log) {
		all += line[strings.Index(line, "level=")+6:][:1]
	}
	return all
}
