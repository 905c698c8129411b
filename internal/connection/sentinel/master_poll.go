package sentinel

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// retryEvery is the time between two queries to a failing sentinel.
	retryEvery = 500 * time.Millisecond
	// discoverEvery is how often a sentinel is queried for the other sentinels.
	discoverEvery = 10 * time.Second
)

func (m *Master) pollConfigured() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, addr := range m.options.Addrs {
		m.add(addr)
	}
}

// add starts querying a sentinel, unless it is already known. The caller holds mu.
func (m *Master) add(addr string) {
	known := slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.addr == addr })
	if known || m.ctx.Err() != nil {
		return
	}
	ctx, stop := context.WithCancel(m.ctx)
	s := &sentinel{addr: addr, configured: slices.Contains(m.options.Addrs, addr), client: m.newClient(addr), stop: stop}
	context.AfterFunc(ctx, func() { _ = s.client.Close() }) // also interrupts a query in flight
	m.sentinels = append(m.sentinels, s)
	m.polling.Go(func() { m.poll(ctx, s) })
}

// newClient returns a small client that does not retry, and sends nothing but the queries.
func (m *Master) newClient(addr string) *redis.Client {
	return redisdial.NewClient(&redis.Options{
		Addr:     addr,
		Dialer:   m.options.Dial,
		Username: m.options.Username,
		Password: m.options.Password,

		DialTimeout:           AskTimeout,
		ReadTimeout:           AskTimeout,
		WriteTimeout:          AskTimeout,
		ContextTimeoutEnabled: true,
		MaxRetries:            -1, // no retries
		DialerRetries:         1,  // one try

		PoolSize:         1,
		PipelinePoolSize: -1, // no second pool
		ReadBufferSize:   4 << 10,
		WriteBufferSize:  4 << 10,

		Protocol:                 2,
		DisableIdentity:          true,
		MaintNotificationsConfig: redisdial.NoMaintenance(),
	})
}

// poll queries one sentinel repeatedly and records its replies, until ctx is done.
func (m *Master) poll(ctx context.Context, s *sentinel) {
	var (
		discoveredAt time.Time
		lastMaster   string // if the reply changes, a DNS name or a proxy may lead to another sentinel now
	)
	for {
		askedAt := time.Now()
		answer, err := m.ask(ctx, s)
		if ctx.Err() != nil {
			return
		}
		m.record(s, askedAt, answer, err)

		pause := pollEvery
		if err != nil {
			pause = retryEvery
		} else if time.Since(discoveredAt) > discoverEvery || answer.master != lastMaster {
			m.discover(ctx, s)
			discoveredAt = time.Now()
		}
		lastMaster = answer.master
		select {
		case <-time.After(pause - time.Since(askedAt)):
		case <-ctx.Done():
			return
		}
	}
}

// ask returns what one sentinel knows about the master.
func (m *Master) ask(ctx context.Context, s *sentinel) (view, error) {
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	address := redis.NewStringSliceCmd(ctx, "sentinel", "get-master-addr-by-name", m.options.Name)
	details := redis.NewMapStringStringCmd(ctx, "sentinel", "master", m.options.Name)
	pipe := s.client.Pipeline()
	_ = pipe.Process(ctx, address)
	if !s.deniesDetails {
		_ = pipe.Process(ctx, details)
	}
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // the errors are read from each command below

	hostAndPort, err := address.Result()
	if err != nil {
		return view{}, s.explain(err)
	}
	if len(hostAndPort) != 2 {
		return view{}, errNoMaster
	}
	if rediserr.ReasonOf(details.Err()) == rediserr.ReasonDenied {
		s.deniesDetails = true // the ACL rule of earlier releases does not allow SENTINEL MASTER
	}
	return view{master: net.JoinHostPort(hostAndPort[0], hostAndPort[1]), details: details.Val()}, nil
}

// discover adds the sentinels that s reaches, and removes those that neither s nor this client reaches. It also
// notes their run ids, for sentinel.repeats.
func (m *Master) discover(ctx context.Context, s *sentinel) {
	others := redis.NewMapStringStringSliceCmd(ctx, "sentinel", "sentinels", m.options.Name)
	if err := s.client.Process(ctx, others); err != nil {
		return // the sentinels that are already known are enough
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	alive := make(map[string]bool)
	ids := make(map[string]string) // by address
	for _, other := range others.Val() {
		addr := net.JoinHostPort(other["ip"], other["port"])
		ids[addr] = other["runid"]
		if !strings.Contains(other["flags"], "s_down") {
			alive[addr] = true
			m.add(addr)
		}
	}
	s.peers = strings.Join(slices.Sorted(maps.Values(ids)), "")

	var kept []*sentinel
	for _, known := range m.sentinels {
		known.id = cmp.Or(ids[known.addr], known.id)
		if known.configured || known.err == nil || alive[known.addr] {
			kept = append(kept, known)
		} else {
			known.stop()
		}
	}
	m.sentinels = kept
}

var errDisagree = errors.New("redis: the sentinels report different masters; a failover is in progress, or they cannot reach each other")

// record stores a sentinel's reply to a query that was sent at askedAt, and follows the majority.
func (m *Master) record(s *sentinel, askedAt time.Time, answer view, err error) {
	m.mu.Lock()
	oldAddr, noneRespondedBefore := m.addr, m.noneResponds
	s.askedAt = askedAt
	s.view = answer
	s.err = err
	m.countVotes()
	newAddr, noneResponds := m.addr, m.noneResponds
	close(m.answered)
	m.answered = make(chan struct{})
	m.mu.Unlock()

	switch {
	case oldAddr == "": // no master was known before, so there is no change to log
	case newAddr != oldAddr:
		m.options.Log.Info("The sentinels have replaced the master of Redis", "op", "sentinel", "old", oldAddr, "new", newAddr)
	case noneResponds && !noneRespondedBefore:
		m.options.Log.Warn("No sentinel responds; the client stays with the last master, and would miss a failover", "op", "sentinel", "master", newAddr)
	}
}

// countVotes updates the state from the last replies of all sentinels. The caller holds mu.
func (m *Master) countVotes() {
	m.noneResponds = !slices.ContainsFunc(m.sentinels, (*sentinel).votes)
	if addr, reportedAt, found := majority(m.sentinels); found {
		m.follow(addr)
		m.reportedAt = reportedAt
	}

	failingOver := slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.replaces(m.addr) })
	switch {
	case !failingOver:
		m.failoverWaitEnd = time.Time{}
	case m.failoverWaitEnd.IsZero(): // the failover has just started
		m.failoverWaitEnd = time.Now().Add(maxFailoverWait)
	}
}

// follow makes addr the master, and closes the connections to the previous one. The caller holds mu.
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

// whyUnknown returns an error if no master is known, although all sentinels in the URL have responded or failed.
// The caller holds mu.
func (m *Master) whyUnknown() error {
	firstAnswerPending := func(s *sentinel) bool { return s.configured && s.askedAt.IsZero() }
	if m.addr != "" || slices.ContainsFunc(m.sentinels, firstAnswerPending) {
		return nil
	}
	if !m.noneResponds {
		return errDisagree
	}

	var why error
	for _, s := range m.sentinels {
		hasResponded := rediserr.IsReply(s.err) || errors.Is(s.err, errNoMaster) // a reply says more than a failed connection
		if why == nil || hasResponded {
			why = s.err
		}
	}
	return why
}
