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
	// retryEvery is the time between two queries to a failing sentinel.
	retryEvery = 500 * time.Millisecond
	// discoverEvery is how often a sentinel is queried for the other sentinels.
	discoverEvery = 10 * time.Second
)

// errNoMaster starts with "redis: " like the errors of go-redis, so that package rediserr classifies it as an
// outage.
var errNoMaster = errors.New("redis: the sentinels do not know a master with that name; check it in REDIS_URL or REDIS_SENTINEL_MASTER")

// sentinel is one sentinel and its last reply.
type sentinel struct {
	addr       string
	configured bool // it is in the URL; otherwise another sentinel reported it
	client     *redis.Client
	stop       context.CancelFunc

	deniesDetails bool // it has denied SENTINEL MASTER; only its goroutine uses this

	// Master.mu guards these:
	view              // its last reply
	askedAt time.Time // when the query for that reply was sent; zero before the first reply or failure
	err     error     // why the last query failed
}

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
		MaxRetries:            -1, // none
		DialerRetries:         1,  // one try

		PoolSize:         1,
		PipelinePoolSize: -1, // none
		ReadBufferSize:   4 << 10,
		WriteBufferSize:  4 << 10,

		Protocol:                 2,
		DisableIdentity:          true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
}

// poll is the goroutine of one sentinel.
func (m *Master) poll(ctx context.Context, s *sentinel) {
	var discoveredAt time.Time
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
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // each command has its error

	hostAndPort, err := address.Result()
	if err != nil {
		return view{}, s.explain(err)
	}
	if len(hostAndPort) != 2 {
		return view{}, errNoMaster
	}
	if rediserr.ReasonOf(details.Err()) == rediserr.ReasonDenied {
		s.deniesDetails = true // the ACL rule of earlier releases lacks the command
	}
	return view{master: net.JoinHostPort(hostAndPort[0], hostAndPort[1]), details: details.Val()}, nil
}

// explain turns the error of a query into one for the operator.
func (s *sentinel) explain(err error) error {
	if errors.Is(err, redis.Nil) {
		return errNoMaster
	}
	err = fmt.Errorf("sentinel %s: %w", s.addr, err)
	if rediserr.ReasonOf(err) == rediserr.ReasonDenied && !rediserr.IsUnknownCommand(err) {
		return rediserr.WithRemedy(err,
			"the sentinels have their own user and password: check REDIS_SENTINEL_PASSWORD, REDIS_SENTINEL_USERNAME and that user's ACL rules")
	}
	return err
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

	var kept []*sentinel
	for _, known := range m.sentinels {
		if known.configured || known.err == nil || alive[known.addr] {
			kept = append(kept, known)
		} else {
			known.stop()
		}
	}
	m.sentinels = kept
}
