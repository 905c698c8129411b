package sentinel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// retryEvery is the time between two questions to a sentinel that fails.
	retryEvery = 500 * time.Millisecond
	// discoverEvery is how often a sentinel is asked for the other sentinels.
	discoverEvery = 10 * time.Second
)

// errNoMaster begins with "redis: " like the errors of go-redis, so that package rediserr
// classifies it as an outage.
var errNoMaster = errors.New("redis: the sentinels know no master of that name; check it in REDIS_URL or REDIS_SENTINEL_MASTER")

// sentinel is one sentinel and its last answer.
type sentinel struct {
	addr       string
	configured bool // the URL names it; otherwise another sentinel did
	client     *redis.Client
	stop       context.CancelFunc

	withholds bool // it has refused SENTINEL MASTER; only its goroutine uses this

	// Master.mu guards these:
	view
	askedAt time.Time
	err     error
}

// votes reports whether the sentinel counts towards the majority. Those of the URL do so before their
// first answer too, or the quickest would decide alone.
func (s *sentinel) votes() bool { return s.master != "" || s.configured && s.err == nil }

func (m *Master) askConfigured() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, addr := range m.options.Addrs {
		m.add(addr)
	}
}

// add begins to ask a sentinel, unless it is asked already. The caller holds mu.
func (m *Master) add(addr string) {
	known := slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.addr == addr })
	if known || m.ctx.Err() != nil {
		return
	}
	ctx, stop := context.WithCancel(m.ctx)
	s := &sentinel{addr: addr, configured: slices.Contains(m.options.Addrs, addr), client: m.newClient(addr), stop: stop}
	context.AfterFunc(ctx, func() { _ = s.client.Close() }) // also ends a question that is under way
	m.sentinels = append(m.sentinels, s)
	m.asking.Go(func() { m.keepAsking(ctx, s) })
}

func (m *Master) newClient(addr string) *redis.Client {
	return redisdial.NewClient(&redis.Options{
		Addr: addr, Dialer: m.options.Dial, Username: m.options.Username, Password: m.options.Password,
		DialTimeout: AskTimeout, ReadTimeout: AskTimeout, WriteTimeout: AskTimeout, ContextTimeoutEnabled: true,
		MaxRetries: -1, DialerRetries: 1,
		PoolSize: 1, PipelinePoolSize: -1, ReadBufferSize: 4 << 10, WriteBufferSize: 4 << 10,
		Protocol: 2, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
}

// keepAsking is the goroutine of one sentinel.
func (m *Master) keepAsking(ctx context.Context, s *sentinel) {
	var discoveredAt time.Time
	for {
		askedAt := time.Now()
		answer, err := m.ask(ctx, s)
		if ctx.Err() != nil {
			return
		}
		m.record(s, askedAt, answer, err)

		pause := askEvery
		if err != nil {
			pause = retryEvery
		} else if time.Since(discoveredAt) > discoverEvery {
			m.discover(ctx, s)
			discoveredAt = time.Now()
		}
		select {
		case <-time.After(pause - time.Since(askedAt)):
		case <-ctx.Done():
			return
		}
	}
}

// ask returns what one sentinel knows of the master.
func (m *Master) ask(ctx context.Context, s *sentinel) (view, error) {
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	place := redis.NewStringSliceCmd(ctx, "sentinel", "get-master-addr-by-name", m.options.Name)
	details := redis.NewMapStringStringCmd(ctx, "sentinel", "master", m.options.Name)
	pipe := s.client.Pipeline()
	_ = pipe.Process(ctx, place)
	if !s.withholds {
		_ = pipe.Process(ctx, details)
	}
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // each command has its error

	hostAndPort, err := place.Result()
	switch {
	case errors.Is(err, redis.Nil), err == nil && len(hostAndPort) != 2:
		return view{}, errNoMaster
	case rediserr.ReasonOf(err) == rediserr.ReasonDenied && !rediserr.IsUnknownCommand(err):
		return view{}, rediserr.WithRemedy(fmt.Errorf("sentinel %s: %w", s.addr, err),
			"the sentinels have a user and a password of their own: check REDIS_SENTINEL_PASSWORD, REDIS_SENTINEL_USERNAME and that user's ACL rules")
	case err != nil:
		return view{}, fmt.Errorf("sentinel %s: %w", s.addr, err)
	}
	if rediserr.ReasonOf(details.Err()) == rediserr.ReasonDenied {
		s.withholds = true // the ACL rule of earlier releases lacks it
	}
	return view{master: net.JoinHostPort(hostAndPort[0], hostAndPort[1]), details: details.Val()}, nil
}

// discover adds the sentinels that s reaches, and removes those that neither s nor this client reaches.
func (m *Master) discover(ctx context.Context, s *sentinel) {
	others := redis.NewMapStringStringSliceCmd(ctx, "sentinel", "sentinels", m.options.Name)
	if err := s.client.Process(ctx, others); err != nil {
		return // the known ones will do
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	alive := make(map[string]bool)
	for _, other := range others.Val() {
		if !strings.Contains(other["flags"], "s_down") {
			addr := net.JoinHostPort(other["ip"], other["port"])
			alive[addr] = true
			m.add(addr)
		}
	}
	m.sentinels = slices.DeleteFunc(m.sentinels, func(other *sentinel) bool {
		gone := !other.configured && other.err != nil && !alive[other.addr]
		if gone {
			other.stop()
		}
		return gone
	})
}

// whyUnknown returns an error if the sentinels of the URL have all answered or failed, and no master is known. A
// sentinel's refusal says more than a failed connection to another. The caller holds mu.
func (m *Master) whyUnknown() error {
	if m.addr != "" {
		return nil
	}
	var why error
	for _, s := range m.sentinels {
		switch {
		case s.configured && s.askedAt.IsZero():
			return nil
		case s.err != nil && (why == nil || rediserr.IsReply(s.err) || errors.Is(s.err, errNoMaster)):
			why = s.err
		}
	}
	if !m.unwatched {
		return errDisagree
	}
	return why
}
