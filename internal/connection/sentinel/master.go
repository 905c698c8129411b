package sentinel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// trustFor is how long the sentinels' answer holds, and so how long a new master stays unused.
	trustFor = 300 * time.Millisecond
	// askEvery is the time between two questions to a sentinel. It is short enough that replies do not wait for the next one.
	askEvery = trustFor / 3
	// holdFor limits how long replies wait for a fail-over. It takes about a second, unless the chosen replica dies.
	holdFor = 3 * time.Second
	// AskTimeout limits one question, including its dial.
	AskTimeout = time.Second
)

var (
	// errReplaced is an end of the connection, after which go-redis repeats a command on a new one.
	errReplaced = fmt.Errorf("redis: the sentinels have replaced this master: %w", io.ErrUnexpectedEOF)
	errDisagree = errors.New("redis: the sentinels name different masters; a fail-over is under way, or they do not reach each other")
)

// Options are the settings of a Master.
type Options struct {
	Name               string   // under which the sentinels know the master
	Addrs              []string // of sentinels
	Username, Password string   // for the sentinels; may be empty
	// Dial connects to sentinels and to the master.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	Log  *slog.Logger
}

// Master follows the master of one name. It is safe for concurrent use.
type Master struct {
	options Options
	start   sync.Once
	ctx     context.Context // ends with Close
	stop    context.CancelFunc
	asking  sync.WaitGroup // one goroutine for each sentinel

	mu         sync.Mutex
	sentinels  []*sentinel
	answered   chan struct{} // closed and replaced after each answer or failure of a sentinel
	addr       string        // of the master; empty until a majority has named one
	namedAt    time.Time     // a majority named addr at this time or later
	usableFrom time.Time     // when other clients no longer trust the master before it
	holdUntil  time.Time     // zero unless a sentinel is replacing the master
	unwatched  bool          // no sentinel answers
	conns      map[*conn]bool
}

// New returns a Master. It asks the sentinels from the first Dial until Close.
func New(o Options) *Master {
	m := &Master{options: o, answered: make(chan struct{}), conns: make(map[*conn]bool)}
	m.ctx, m.stop = context.WithCancel(context.Background())
	return m
}

// Close stops asking the sentinels.
func (m *Master) Close() {
	m.mu.Lock() // so that no goroutine starts after the wait has begun
	m.stop()
	m.mu.Unlock()
	m.asking.Wait()
}

// Dial connects to the master. It suits the field Dialer of redis.Options, whose address it ignores.
func (m *Master) Dial(ctx context.Context, network, _ string) (net.Conn, error) {
	m.start.Do(m.askConfigured)
	addr, err := m.awaitUsable(ctx)
	if err != nil {
		return nil, err
	}
	opened, err := m.options.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: opened, master: m, addr: addr}
	c.readDeadline.Store(new(time.Time))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns[c] = true
	return c, nil
}

// awaitUsable returns the address of the master once the client may use it.
func (m *Master) awaitUsable(ctx context.Context) (string, error) {
	for {
		m.mu.Lock()
		addr, tooEarlyBy, answered := m.addr, time.Until(m.usableFrom), m.answered
		refusal := m.whyUnknown()
		m.mu.Unlock()

		var usable <-chan time.Time
		switch {
		case refusal != nil:
			return "", refusal
		case addr != "" && tooEarlyBy <= 0:
			return addr, nil
		case addr != "":
			usable = time.After(tooEarlyBy)
		}
		select {
		case <-usable:
		case <-answered:
		case <-m.ctx.Done():
			return "", redis.ErrClosed
		case <-ctx.Done():
			return "", &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("waiting for the sentinels to name the master: %w", ctx.Err())}
		}
	}
}

// awaitTrust returns nil if a reply that came from addr just now came from the master. Usually it knows
// that at once. During a fail-over, and after a stall of this process or of the sentinels, it waits for
// their next answers, up to the deadline unless that is zero.
func (m *Master) awaitTrust(addr string, deadline time.Time) error {
	arrived := time.Now()
	var timedOut <-chan time.Time
	for {
		m.mu.Lock()
		replaced, answered := m.addr != addr, m.answered
		named := m.unwatched || arrived.Sub(m.namedAt) < trustFor
		held := time.Now().Before(m.holdUntil)
		m.mu.Unlock()

		if replaced {
			return errReplaced
		}
		if named && !held {
			return nil
		}
		if timedOut == nil && !deadline.IsZero() {
			timedOut = time.After(time.Until(deadline))
		}
		select {
		case <-answered:
		case <-timedOut:
			return fmt.Errorf("redis: waiting for the sentinels to confirm the master: %w", os.ErrDeadlineExceeded)
		case <-m.ctx.Done():
			return redis.ErrClosed
		}
	}
}

// record notes what a sentinel answered to a question that was sent at askedAt, and follows the majority.
func (m *Master) record(s *sentinel, askedAt time.Time, answer view, err error) {
	m.mu.Lock()
	s.askedAt, s.view, s.err = askedAt, answer, err
	before, wasUnwatched := m.addr, m.unwatched
	m.unwatched = !slices.ContainsFunc(m.sentinels, (*sentinel).votes)
	if addr, at, found := majority(m.sentinels); found {
		m.follow(addr)
		m.namedAt = at
	}
	m.noteFailOver()
	now, unwatched := m.addr, m.unwatched
	close(m.answered)
	m.answered = make(chan struct{})
	m.mu.Unlock()

	switch {
	case before == "": // the errors of commands tell what is wrong
	case now != before:
		m.options.Log.Info("The sentinels have replaced the master of Redis", "op", "sentinel", "old", before, "new", now)
	case unwatched && !wasUnwatched:
		m.options.Log.Warn("No sentinel answers; the client stays with the last master, and would miss a fail-over", "op", "sentinel", "master", now)
	}
}

// noteFailOver begins to hold replies when a sentinel begins to replace the master. The caller holds mu.
func (m *Master) noteFailOver() {
	underWay := slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.replaces(m.addr) })
	switch {
	case !underWay:
		m.holdUntil = time.Time{}
	case m.holdUntil.IsZero():
		m.holdUntil = time.Now().Add(holdFor)
	}
}

// follow makes addr the master, and ends the connections to the one before. The caller holds mu.
func (m *Master) follow(addr string) {
	if addr == m.addr {
		return
	}
	if m.addr != "" {
		m.usableFrom = time.Now().Add(trustFor)
	}
	m.addr = addr
	for c := range m.conns {
		c.abort(errReplaced)
	}
}

// majority returns the master that more than half of the voting sentinels name, and a time since which
// that many have named it.
func majority(sentinels []*sentinel) (addr string, at time.Time, found bool) {
	voters := 0
	votes := make(map[string][]time.Time)
	for _, s := range sentinels {
		if s.votes() {
			voters++
		}
		if s.master != "" {
			votes[s.master] = append(votes[s.master], s.askedAt)
		}
	}
	needed := voters/2 + 1
	for addr, times := range votes {
		if len(times) >= needed {
			slices.SortFunc(times, time.Time.Compare)
			return addr, times[len(times)-needed], true
		}
	}
	return "", time.Time{}, false
}
