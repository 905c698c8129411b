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
	// trustFor is how long a reply from the sentinels is valid. A new master stays unused for the same time, so that
	// all other clients have stopped trusting the old master.
	trustFor = 300 * time.Millisecond
	// pollEvery is the time between two queries to a sentinel. It is short enough that the sentinels confirm the master
	// again before trustFor is over, so the master's replies are not delayed.
	pollEvery = trustFor / 3
	// maxFailoverWait limits how long the master's replies are held back during a failover. A failover takes about a
	// second, unless the chosen replica dies.
	maxFailoverWait = 3 * time.Second
	// AskTimeout limits one query, including its dial.
	AskTimeout = time.Second
)

// errReplaced looks like the end of a connection, so that go-redis retries the command on a new one.
var errReplaced = fmt.Errorf("redis: the sentinels have replaced this master: %w", io.ErrUnexpectedEOF)

var errUnconfirmed = errors.New("the master was unreachable, and no sentinel confirms that the server at its address is still the master; " +
	"start a sentinel")

// Options are the settings of a Master.
type Options struct {
	Name               string   // the name under which the sentinels know the master
	Addrs              []string // the addresses of the sentinels
	Username, Password string   // the credentials for the sentinels; may be empty
	// Dial connects to sentinels and to the master.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	Log  *slog.Logger
}

// Master tracks which server the sentinels report as the master for Options.Name. It is safe for concurrent use.
type Master struct {
	options Options
	start   sync.Once
	ctx     context.Context // canceled by Close
	stop    context.CancelFunc
	polling sync.WaitGroup // one goroutine for each sentinel

	mu              sync.Mutex // guards the fields below
	sentinels       []*sentinel
	answered        chan struct{} // closed and replaced after each reply or failure of a sentinel
	noneResponds    bool          // all sentinels fail
	addr            string        // the master's address; empty until a majority has reported one
	reportedAt      time.Time     // a majority reported addr at this time or later
	usableFrom      time.Time     // when other clients no longer trust the previous master
	failoverWaitEnd time.Time     // replies are held back until this time; zero unless a failover is in progress
	dialFailedAt    time.Time     // when a dial to the master last failed; zero if it has replied since
	conns           map[*conn]bool
}

// New returns a Master. It queries the sentinels from the first Dial until Close.
func New(o Options) *Master {
	m := &Master{options: o, answered: make(chan struct{}), conns: make(map[*conn]bool)}
	m.ctx, m.stop = context.WithCancel(context.Background())
	return m
}

// Close stops querying the sentinels.
func (m *Master) Close() {
	m.mu.Lock() // keeps add from starting a goroutine after polling.Wait has started
	m.stop()
	m.mu.Unlock()
	m.polling.Wait()
}

// Dial connects to the master. It can be used as the Dialer field of redis.Options, whose address it ignores.
func (m *Master) Dial(ctx context.Context, network, _ string) (net.Conn, error) {
	m.start.Do(m.pollConfigured)
	addr, err := m.awaitUsable(ctx)
	if err != nil {
		return nil, err
	}
	opened, err := m.options.Dial(ctx, network, addr)
	if err != nil {
		m.noteFailedDial(ctx)
		return nil, err
	}
	if err := m.awaitConfirmation(ctx); err != nil {
		_ = opened.Close()
		return nil, err
	}
	c := &conn{Conn: opened, master: m, addr: addr}
	c.readDeadline.Store(&time.Time{}) // no deadline

	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns[c] = true
	return c, nil
}

// noteFailedDial records that the master may be gone, so that another server could get its address.
func (m *Master) noteFailedDial(ctx context.Context) {
	if errors.Is(ctx.Err(), context.Canceled) { // the caller gave up, which says nothing about the master
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dialFailedAt = time.Now()
}

// awaitConfirmation returns nil once the sentinels have reported the master since the last failed dial. Dial calls it after
// it has connected, so that a master that stays down fails each dial immediately, and with the real cause.
func (m *Master) awaitConfirmation(ctx context.Context) error {
	for {
		m.mu.Lock()
		isConfirmed, noneResponds, answered := m.reportedAt.After(m.dialFailedAt), m.noneResponds, m.answered
		m.mu.Unlock()

		switch {
		case isConfirmed:
			return nil
		case noneResponds:
			return &net.OpError{Op: "dial", Net: "tcp", Err: errUnconfirmed}
		}
		select {
		case <-answered:
		case <-m.ctx.Done():
			return redis.ErrClosed
		case <-ctx.Done():
			return &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("waiting for the sentinels to confirm the master: %w", ctx.Err())}
		}
	}
}

// forget removes a closed connection.
func (m *Master) forget(c *conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.conns, c)
}

// awaitUsable returns the address of the master once the client may use it.
func (m *Master) awaitUsable(ctx context.Context) (string, error) {
	for {
		m.mu.Lock()
		addr := m.addr
		untilUsable := time.Until(m.usableFrom)
		answered := m.answered
		err := m.whyUnknown()
		m.mu.Unlock()

		if err != nil {
			return "", err
		}
		var usable <-chan time.Time // nil while no master is known
		if addr != "" {
			if untilUsable <= 0 {
				return addr, nil
			}
			usable = time.After(untilUsable)
		}
		select {
		case <-usable:
		case <-answered:
		case <-m.ctx.Done():
			return "", redis.ErrClosed
		case <-ctx.Done():
			return "", &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("waiting for the sentinels to report the master: %w", ctx.Err())}
		}
	}
}

// awaitTrust returns nil if addr, whose reply has just arrived, is still the master. Usually it knows that
// immediately. During a failover, and after a stall of this process or of the sentinels, it waits for their next
// replies, up to the deadline unless that is zero.
func (m *Master) awaitTrust(addr string, deadline time.Time) error {
	arrived := time.Now()
	var timedOut <-chan time.Time // created at the first wait, so that most replies need no timer
	for {
		m.mu.Lock()
		replaced := m.addr != addr
		if !replaced && arrived.After(m.dialFailedAt) {
			m.dialFailedAt = time.Time{} // the master is alive, so no other server has its address
		}
		reportedRecently := arrived.Sub(m.reportedAt) < trustFor
		failingOver := time.Now().Before(m.failoverWaitEnd)
		trusted := (reportedRecently || m.noneResponds) && !failingOver
		answered := m.answered
		m.mu.Unlock()

		if replaced {
			return errReplaced
		}
		if trusted {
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

// Opinion is what the sentinels think of the master.
type Opinion int

// The opinions.
const (
	NoSentinel Opinion = iota // none responds
	Withheld                  // the sentinels respond, but deny SENTINEL MASTER to this user
	Reachable                 // the master responds to them
	Failing                   // the sentinels cannot reach the master either, or are replacing it
)

// Opinion returns what the sentinels last reported about the master, and the master's address. Callers use it to
// explain why a check of the master has failed.
func (m *Master) Opinion() (opinion Opinion, addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.addr == "" || m.noneResponds:
		return NoSentinel, m.addr
	case slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.failing() }):
		return Failing, m.addr
	case slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.details != nil }):
		return Reachable, m.addr
	}
	return Withheld, m.addr
}
