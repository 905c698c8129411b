package accounts

import (
	"context"
	"log/slog"
	"maps"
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

// Most tests run in a bubble of testing/synctest, where minutes take no real time. There, memoryStore stands in for
// Redis. TestLua_script_matches_the_Go_model_of_an_account shows that memoryStore and account.lua agree.

// memoryStore implements store in memory. Each operation takes a millisecond.
type memoryStore struct {
	mu       sync.Mutex
	values   map[string]snapshot
	unlisted map[string]map[string]time.Time // unlisted has the expiry of each overflow entry, by account and process.
	requests int
	fault    func(context.Context) error // fault, unless it is nil, runs instead of each operation, and returns its error.
}

func (m *memoryStore) take(ctx context.Context, k key, process string, h head) (bool, snapshot, error) {
	return m.run(ctx, k, func(s *state) bool {
		delete(m.unlisted[k.id], process)
		return s.take(process, h)
	})
}

func (m *memoryStore) swap(ctx context.Context, k key, next state) (bool, snapshot, error) {
	return m.run(ctx, k, func(s *state) bool { return swap(s, next) })
}

func (m *memoryStore) retry(ctx context.Context, k key, process string, all retrying) (snapshot, error) {
	_, reply, err := m.run(ctx, k, func(s *state) bool { return retry(s, process, all) })
	return reply, err
}

// operate mirrors the function operate of account.lua. It also returns the processes that it moves to the overflow.
func operate(s *state, op func(*state) bool) (isDone bool, unlisted []string) {
	s.Retrying = s.validRetrying()
	isDone = op(s)
	trim(s.Retrying, func(r, other retrying) bool { return r.At+r.Longest > other.At+other.Longest })
	return isDone, trim(s.Lines, head.precedes)
}

func trim[E any](entries map[string]E, isBefore func(E, E) bool) (removed []string) {
	for len(entries) > maxListed {
		var last string
		for process, e := range entries {
			if last == "" || isBefore(entries[last], e) || (!isBefore(e, entries[last]) && process > last) {
				last = process
			}
		}
		delete(entries, last)
		removed = append(removed, last)
	}
	return removed
}

func retry(s *state, process string, all retrying) bool {
	all.At = s.Clock
	s.Retrying[process] = all
	return true
}

// swap mirrors the function swap of account.lua.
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
	next.Epoch, next.Retrying = s.Epoch, s.Retrying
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
		m.unlisted[k.id] = make(map[string]time.Time)
	}
	reply := snapshot{state: stored.current(), at: time.Now()}
	isDone, unlisted := operate(&reply.state, op)
	for _, process := range unlisted {
		m.unlisted[k.id][process] = reply.at.Add(3 * time.Second)
	}
	maps.DeleteFunc(m.unlisted[k.id], func(_ string, expiry time.Time) bool { return expiry.Before(reply.at) })
	reply.state.unlisted = len(m.unlisted[k.id])
	m.values[k.id] = reply
	return isDone, reply, nil
}

// change applies a function to the stored state of each account.
func (m *memoryStore) change(change func(*state)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, stored := range m.values {
		next := stored.current()
		change(&next)
		next.Version++
		m.values[id] = snapshot{state: next, at: time.Now()}
	}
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

// pass lets the duration d pass in virtual time.
func pass(d time.Duration) { time.Sleep(d) } //nolint:forbidigo // It is called for each simulated request, and a timer costs more.

func newMemoryStore() *memoryStore {
	return &memoryStore{values: make(map[string]snapshot), unlisted: make(map[string]map[string]time.Time)}
}

// process simulates one worker process, and records what its requests report.
type process struct {
	registry *Registry
	log      *telemetrytest.Log
	gatherer prometheus.Gatherer
	stopped  chan struct{}
	canceled atomic.Int32 // canceled counts the calls of NoteCanceled.

	mu        sync.Mutex
	forecasts []Forecast
	waits     int       // waits counts the waits that have begun and not ended.
	reset     time.Time // reset is the argument of the last call of NoteReset.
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

func newProcesses(t testing.TB, s store, count int) []*process {
	all := make([]*process, count)
	for i := range all {
		all[i] = newProcess(t, s)
	}
	return all
}

const normal, urgent = 3, 1

// activity returns the context of an activity that runs in this process with the given priority.
func (p *process) activity(ctx context.Context, priority int) context.Context {
	return NewContext(ctx, attempt{process: p, priority: priority})
}

func (p *process) reported() []Forecast {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.forecasts
}

// attempt is a fake activity attempt. It implements both Caller and Wait.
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

// distant wraps a provider so that it has a network latency of 15 ms.
func distant(provider http.RoundTripper) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		pass(15 * time.Millisecond)
		defer pass(15 * time.Millisecond)
		return provider.RoundTrip(r)
	})
}
