package health

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// State says whether Redis is usable.
type State int

// The states. The documentation of the package says what leads to each.
const (
	Unknown  State = iota // the first probe has not ended
	Up                    // Redis answers and accepts writes
	Degraded              // a failure is not confirmed as an outage, or some masters are unusable
	Down                  // Redis is unusable
)

// String returns the name of the state in logs and metric labels.
func (s State) String() string {
	return [...]string{"unknown", "up", "degraded", "down"}[s]
}

// Status is a State with its beginning and its cause.
type Status struct {
	State State
	// Since is when the state began; the zero time while it is Unknown.
	Since time.Time
	// Class is the class of the last failure; OK while the state is Up.
	Class rediserr.Class
	// Reason is the cause of the last failure; empty while the state is Up.
	Reason rediserr.Reason
}

// Options are the settings of a Monitor. All fields but Host are required.
type Options struct {
	Name    string             // names the client in logs and metric labels
	Space   keys.Space         // has the probe's key
	Log     *slog.Logger       // receives the beginning and the end of outages
	Metrics *telemetry.Metrics // receives the state, outages and pool connections
	// Host says that the client was made by the program that uses this module, and may have hooks
	// that dial in another way than its options say. Probes then go through this client.
	Host bool
}

const (
	// probeTimeout limits one probe, including its dial.
	probeTimeout = time.Second
	// idleEvery is the time between two probes of an idle client while Redis is up.
	idleEvery = time.Second
	// retryEvery is the time between two probes while Redis is down, and after a failure that is
	// not confirmed as an outage.
	retryEvery = 100 * time.Millisecond
	// slowEvery is the time between two probes while some masters are unusable, or while Redis
	// denies access: each probe then adds an entry to the server's ACL LOG.
	slowEvery = 500 * time.Millisecond
	// confirm is how many failures in a row lead to Down, and how many successful probes from
	// there to Up.
	confirm = 2
)

// Monitor monitors one client. It is safe for concurrent use. Use New to make one.
type Monitor struct {
	report reporter
	probe  func(context.Context) result
	close  func() error // closes the probe's connections

	answered    atomic.Bool   // Redis answered traffic since this was last reset
	probeWanted chan struct{} // Observe sends, run receives

	mu        sync.Mutex
	status    Status
	changed   chan struct{} // closed and replaced when the state changes
	failures  int           // in a row
	successes int           // successful probes in a row

	ctx   context.Context // ends with Close
	stop  context.CancelFunc
	start sync.Once
	loop  sync.WaitGroup
}

// New returns a monitor of client. It does no I/O and starts no goroutine before Start. The
// client must stay open until Close, which does not close it.
func New(client redis.UniversalClient, o Options) *Monitor {
	p := newProber(client, o)
	return newMonitor(p.probe, p.close, client.PoolStats, o)
}

func newMonitor(probe func(context.Context) result, closeProbes func() error, pool func() *redis.PoolStats, o Options) *Monitor {
	m := &Monitor{
		report:      reporter{name: o.Name, logger: o.Log, metrics: o.Metrics, stats: pool},
		probe:       probe,
		close:       sync.OnceValue(closeProbes),
		probeWanted: make(chan struct{}, 1),
		changed:     make(chan struct{}),
	}
	m.ctx, m.stop = context.WithCancel(context.Background())
	return m
}

// Start starts the probes. Operations observed before it do not count. A second Start, and one
// after Close, does nothing.
func (m *Monitor) Start() {
	m.start.Do(func() {
		m.report.begin()
		m.loop.Go(m.run)
	})
}

// Close stops the probes and waits for their goroutine. The state does not change any more. The
// error is that of closing the probe's connections. Close may be called again and then returns
// the same result.
func (m *Monitor) Close() error {
	m.start.Do(func() {}) // so that a later Start does nothing
	m.stop()
	m.loop.Wait()
	return m.close()
}

// Observe records the result of a command or pipeline of the client, with the class of its
// error. It does no I/O, and does not allocate for a success.
//
// It ignores what says nothing about Redis as a whole: a caller that gave up and a closed client.
// If there are only such results, probes decide. They also tell whether a refused command is the only
// one that the user may not call.
func (m *Monitor) Observe(err error, class rediserr.Class) {
	switch {
	case showsThatRedisWorks(err, class):
		if !m.answered.Load() { // nearly always set already; the load avoids contention for its cache line
			m.answered.Store(true)
		}
	case concernsAllCommands(err, class):
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.status.State == Up && m.ctx.Err() == nil { // otherwise a probe is due soon anyway
			m.failures = 1
			m.set(Degraded, class, rediserr.ReasonOf(err))
			m.probeNow()
		}
	case class == rediserr.Denied:
		m.probeNow()
	}
}

func showsThatRedisWorks(err error, class rediserr.Class) bool {
	switch class {
	case rediserr.OK, rediserr.NotFound:
		return true
	case rediserr.Permanent:
		return rediserr.IsReply(err)
	}
	return rediserr.ReasonOf(err) == rediserr.ReasonConflict
}

func concernsAllCommands(err error, class rediserr.Class) bool {
	if class == rediserr.Denied {
		return !rediserr.IsReply(err) || rediserr.IsShutOut(err)
	}
	return class == rediserr.Unavailable
}

func (m *Monitor) probeNow() {
	select {
	case m.probeWanted <- struct{}{}:
	default:
	}
}

// run probes until Close.
func (m *Monitor) run() {
	defer func() { m.report.end(m.Status().State) }()
	var (
		wait     time.Duration // until the next probe
		probedAt time.Time     // when the last probe ended
		wanted   bool          // a command has failed since
	)
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-m.probeWanted:
			wanted = true
			wait = retryEvery - time.Since(probedAt) // however fast traffic fails, keep the time between probes
			continue
		case <-time.After(wait):
		}
		answered := m.answered.Swap(false)
		up := m.Status().State == Up
		if up {
			m.report.countConnections() // only now: PoolStats of a Cluster's client may load the slots first
		}
		if up && answered && !wanted { // the traffic shows that Redis works
			wait = idleEvery
			continue
		}
		wanted = false
		wait = m.probeOnce()
		probedAt = time.Now()
	}
}

// probeOnce makes a probe, updates the state, and returns the time until the next one.
func (m *Monitor) probeOnce() time.Duration {
	ctx, cancel := context.WithTimeout(m.ctx, probeTimeout)
	defer cancel()
	r := m.probe(ctx)
	if m.ctx.Err() != nil { // Close has cut it short
		return idleEvery
	}
	before, now := m.probed(r)
	m.report.log(m.ctx, before, now, r.err) // outside of the lock: commands never wait for the log
	return untilNext(now, r)
}

// probed updates the state with the result of a probe.
func (m *Monitor) probed(r result) (before, now Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before = m.status
	class := rediserr.Classify(context.Background(), r.err)
	reason := rediserr.ReasonOf(r.err)
	down := before.State == Down
	switch {
	case r.usable:
		m.successes++
		m.failures = 0
	case !down && reason.AboutConnection() && m.answered.Load(): // only the probe's own connection has failed
		m.successes = 0
	default:
		m.successes = 0
		m.failures++
	}
	switch {
	case down && r.usable && m.successes < confirm:
		m.set(Down, before.Class, before.Reason)
	case r.usable && r.err == nil:
		m.set(Up, rediserr.OK, rediserr.ReasonNone)
	case !r.usable && (down || m.failures >= confirm):
		m.set(Down, class, reason)
	default:
		m.set(Degraded, class, reason)
	}
	return before, m.status
}

// set sets the status and wakes the receivers of Changed. The caller holds mu.
func (m *Monitor) set(state State, class rediserr.Class, reason rediserr.Reason) {
	before := m.status
	m.status.State, m.status.Class, m.status.Reason = state, class, reason
	if state != before.State {
		m.status.Since = time.Now()
		close(m.changed)
		m.changed = make(chan struct{})
	}
	m.report.count(before, m.status)
}

// untilNext returns the time until the next probe. It is random by a quarter, so that many
// processes do not probe the same Redis at the same moment.
func untilNext(now Status, last result) time.Duration {
	wait := retryEvery
	switch {
	case now.State == Up:
		return idleEvery
	case now.Class == rediserr.Denied && !last.usable, now.State == Degraded && last.usable:
		wait = slowEvery
	}
	return wait*3/4 + rand.N(wait/2)
}

// Status returns the present status.
func (m *Monitor) Status() Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.status
}

// Changed returns a channel that is closed at the next change of the state. Call it before
// Status, so that you miss no change.
func (m *Monitor) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

// Available reports whether the state is not Down.
func (m *Monitor) Available() bool { return m.Status().State != Down }

// AwaitAvailable waits until the state is not Down. It returns ctx's error if ctx ends first.
func (m *Monitor) AwaitAvailable(ctx context.Context) error {
	for {
		changed := m.Changed()
		if m.Available() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
