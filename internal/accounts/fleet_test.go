package accounts

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
)

// Most tests run in a bubble of testing/synctest, where minutes take no time. memoryStore stands in for Redis there.
// TestScript_does_what_the_state_does shows that the two agree.

// memoryStore is a store whose requests take a millisecond.
type memoryStore struct {
	mu       sync.Mutex
	values   map[string]snapshot
	requests int
	fault    func(context.Context) error // nil: it works
}

func (m *memoryStore) take(ctx context.Context, k key, process string, h head) (bool, snapshot, error) {
	return m.run(ctx, k, func(s *state) bool { return s.take(process, h) })
}

func (m *memoryStore) swap(ctx context.Context, k key, next state) (bool, snapshot, error) {
	return m.run(ctx, k, func(s *state) bool { return swap(s, next) })
}

// swap is that of account.lua.
func swap(s *state, next state) bool {
	if next.Version != s.Version {
		return false
	}
	next = next.clone()
	next.advance(durationOf(s.Clock - next.Clock))
	for name, b := range next.Buckets {
		b.Left = max(b.Left-max(s.Taken[b.Unit]-next.Taken[b.Unit], 0), 0)
		next.Buckets[name] = b
	}
	next.Version, next.Taken, next.Lines, next.Next = s.Version+1, s.Taken, s.Lines, min(s.Next, pace.MaxIntervalsAhead*next.IntervalSeconds)
	next.Epoch = s.Epoch
	*s = next
	return true
}

func (m *memoryStore) run(ctx context.Context, k key, op func(*state) bool) (bool, snapshot, error) {
	pass(time.Millisecond)
	m.mu.Lock()
	m.requests++
	fault := m.fault
	m.mu.Unlock()
	if fault != nil {
		return false, snapshot{}, fault(ctx)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	stored, found := m.values[k.id]
	if !found {
		stored = snapshot{state: newStoredState(k), at: time.Now()}
	}
	reply := snapshot{state: stored.current(), at: time.Now()}
	isDone := op(&reply.state)
	m.values[k.id] = reply
	return isDone, reply, nil
}

func (m *memoryStore) setFault(fault func(context.Context) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fault = fault
}

func (m *memoryStore) requestCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.requests
}

func refuses(context.Context) error { return rediserr.ErrUnavailable }

func hangs(ctx context.Context) error {
	<-ctx.Done()
	return rediserr.ErrUnavailable
}

// pass lets virtual time pass.
func pass(d time.Duration) { <-time.After(d) }

func newMemoryStore() *memoryStore { return &memoryStore{values: make(map[string]snapshot)} }

// process is one worker.
type process struct {
	registry *Registry
	log      *telemetrytest.Log
	gatherer prometheus.Gatherer
	stopped  chan struct{}
	canceled atomic.Int32 // the requests that were noted as such

	mu        sync.Mutex
	forecasts []Forecast
	waits     int       // that have not ended
	reset     time.Time // the last that was noted
}

func newProcess(t testing.TB, s store) *process {
	t.Helper()
	metrics, log := prometheus.NewRegistry(), new(telemetrytest.Log)
	instruments, err := telemetry.New(telemetry.Config{Registerer: metrics, Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	p := &process{registry: newRegistry(s, instruments), log: log, gatherer: metrics, stopped: make(chan struct{})}
	t.Cleanup(func() {
		if err := p.registry.Close(context.Background()); err != nil {
			t.Error(err)
		}
		if p.waits != 0 {
			t.Errorf("%d waits have not ended", p.waits)
		}
	})
	return p
}

const normal, urgent = 3, 1

// activity returns the context of an activity with this priority.
func (p *process) activity(ctx context.Context, priority int) context.Context {
	return NewContext(ctx, attempt{process: p, priority: priority})
}

func (p *process) reported() []Forecast {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.forecasts
}

// attempt is a Caller and its Wait.
type attempt struct {
	*process
	priority int
}

func (a attempt) Accounts() *Registry      { return a.registry }
func (a attempt) Priority() int            { return a.priority }
func (a attempt) Stopped() <-chan struct{} { return a.stopped }

func (a attempt) BeginWait() Wait {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waits++
	return a
}

func (a attempt) Report(f Forecast) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.forecasts) == 0 || f.DiffersFrom(a.forecasts[len(a.forecasts)-1]) {
		a.forecasts = append(a.forecasts, f)
	}
}

func (a attempt) NoteCanceled() { a.canceled.Add(1) }

func (a attempt) NoteReset(at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reset = at
}

func (a attempt) End() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waits--
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// distant returns a provider that is 15 ms away.
func distant(provider http.RoundTripper) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		pass(15 * time.Millisecond)
		defer pass(15 * time.Millisecond)
		return provider.RoundTrip(r)
	})
}
