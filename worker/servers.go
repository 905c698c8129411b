package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/redisstate"
)

// Names of the connections in logs and metrics. Lock masters are lock-1, lock-2 and so on.
const (
	configsName = "configs"
	locksName   = "locks" // a separate connection for locks to the Redis of the configs
)

// lockURLs is the environment variable of Options.LockURLs.
const lockURLs = "REDIS_LOCK_URLS"

// betweenURLs matches the separator between two URLs. A single URL may also contain commas.
var betweenURLs = regexp.MustCompile(`\s*,\s*([a-z]+(?:\+[a-z]+)?://)|\s+`)

// urlsFromEnv returns the URLs from the environment if the options have none.
func urlsFromEnv(urls []string, lookup func(string) (string, bool)) []string {
	if urls != nil {
		return urls
	}
	text, _ := lookup(lockURLs)
	return strings.Fields(betweenURLs.ReplaceAllString(text, " $1"))
}

// validateLockMasters checks LockURLs. Errors do not quote the URLs, which may contain passwords.
func (o Options) validateLockMasters() error {
	var errs []error
	if n := len(o.LockURLs); n > 0 && n%2 == 0 {
		errs = append(errs, fmt.Errorf("worker: LockURLs (%s) names %d masters; a majority needs an odd number, 3 or 5", lockURLs, n))
	}
	for i, url := range o.LockURLs {
		if err := o.Redis.At(url).Validate(); err != nil {
			errs = append(errs, fmt.Errorf("worker: LockURLs (%s), master %d: %w", lockURLs, i+1, err))
		}
	}
	return errors.Join(errs...)
}

// connection is one to a Redis. It inspects the server (version, role, memory policy, persistence; see
// redisstate.Conn.Inspect) at each check until that has passed once. So the inspection also happens if
// Redis was away at the start.
type connection struct {
	*redisstate.Conn
	evicting prometheus.Gauge                  // number of servers whose memory policy may evict locks and configs
	report   atomic.Pointer[redisstate.Report] // nil until the inspection passed
}

func (c *connection) check(ctx context.Context) error {
	if c.report.Load() != nil {
		return c.Check(ctx)
	}
	report, err := c.Inspect(ctx)
	if err != nil {
		return err
	}
	c.report.Store(&report)
	evicting := 0
	for _, finding := range report.Findings {
		if finding.Topic == redisstate.TopicEviction {
			evicting++
		}
	}
	c.evicting.Set(float64(evicting))
	return nil
}

// connect makes the connections without any I/O.
func (rt *runtime) connect(ctx context.Context, o Options, metrics *telemetry.Metrics) (err error) {
	add := func(o redisstate.Options, name string) (*connection, error) {
		o.Name = cmp.Or(o.Name, name)
		conn, err := redisstate.Connect(ctx, o)
		if err != nil {
			return nil, fmt.Errorf("connection %q: %w", o.Name, err)
		}
		one := &connection{Conn: conn, evicting: metrics.EvictingServers.WithLabelValues(o.Name)}
		rt.connections = append(rt.connections, one)
		return one, nil
	}
	rt.configs, err = add(o.Redis, configsName)
	if err != nil {
		return err
	}
	// The client for locks repeats no command. A repeated release whose first reply was lost would
	// find the lock gone, as if the lease had been lost. Package locking repeats commands itself
	// where that is safe.
	forLocks := o.Redis
	forLocks.MaxRetries, forLocks.MinIdleConns, forLocks.Name = -1, 0, ""
	for i, url := range o.LockURLs {
		master, err := add(forLocks.At(url), fmt.Sprintf("lock-%d", i+1))
		if err != nil {
			return err
		}
		rt.masters = append(rt.masters, master)
	}
	rt.lockConns = rt.masters
	if len(o.LockURLs) == 0 && o.Redis.Client == nil {
		rt.lockConns = make([]*connection, 1)
		rt.lockConns[0], err = add(forLocks, locksName)
	}
	return err
}

// lockClients returns the clients for locks.
func (rt *runtime) lockClients() (all []redis.UniversalClient) {
	for _, one := range rt.lockConns {
		all = append(all, one.Client())
	}
	if all == nil {
		return []redis.UniversalClient{rt.configs.Client()}
	}
	return all
}

// Available reports whether activities can use Redis: the one with the configs and a majority of the
// lock masters.
func (rt *runtime) Available() bool {
	away := 0
	for _, one := range rt.lockConns {
		if !one.Health().Available() {
			away++
		}
	}
	return rt.configs.Health().Available() && away <= len(rt.lockConns)/2
}

// Changed implements interceptors.Availability.
func (*runtime) Changed() <-chan struct{} { return nil }

// check checks the Redis of the configs and the lock masters, of which a minority may be away. Other
// failures do not pass by themselves.
func (rt *runtime) check(ctx context.Context) error {
	all := append([]*connection{rt.configs}, rt.masters...)
	errs := make([]error, len(all))
	var checks sync.WaitGroup
	for i, one := range all {
		checks.Go(func() { errs[i] = one.check(ctx) })
	}
	checks.Wait()
	for i, err := range errs {
		if i > 0 && err != nil {
			err = fmt.Errorf("lock master %d: %w", i, err)
		}
		if err != nil && !errors.Is(err, redisstate.ErrUnavailable) {
			return err
		}
	}
	away := slices.DeleteFunc(errs[1:], func(err error) bool { return err == nil })
	if errs[0] == nil && len(away) > len(rt.masters)/2 {
		return fmt.Errorf("%d of %d lock masters do not answer: %w", len(away), len(rt.masters), errors.Join(away...))
	}
	if err := rt.distinct(); err != nil { // alone: an outage of the configs passes, this does not
		return err
	}
	return errs[0]
}

// distinct returns an error if two lock masters are the same server, which would have two votes.
func (rt *runtime) distinct() error {
	first := make(map[string]int)
	for i, master := range rt.masters {
		report := master.report.Load()
		if report == nil { // it is away
			continue
		}
		for _, node := range report.Nodes {
			if other, seen := first[node.RunID]; seen && node.RunID != "" {
				return fmt.Errorf("%w: lock masters %d and %d are the same server, which would have two votes; name independent ones in LockURLs (%s)",
					redisstate.ErrUnsuitable, other+1, i+1, lockURLs)
			}
			first[node.RunID] = i
		}
	}
	return nil
}

// inspected reports whether the Redis of the configs and every lock master have passed their inspection.
func (rt *runtime) inspected() bool {
	return !slices.ContainsFunc(append([]*connection{rt.configs}, rt.masters...), func(c *connection) bool { return c.report.Load() == nil })
}

func (rt *runtime) disconnect() error {
	var errs []error
	for _, one := range rt.connections {
		errs = append(errs, one.Close())
	}
	return errors.Join(errs...)
}
