//go:build unix

package redistest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// SentinelMaster is the name of the primary in the sentinels' configuration.
const SentinelMaster = "redistest"

const (
	replicas  = 2
	sentinels = 3
)

// Sentinel is a primary with two replicas and three sentinels.
//
// Replication is asynchronous: a fail-over loses the writes that the new primary has not
// received. Call Settle first to prevent that.
type Sentinel struct {
	settings settings
	data     []*Server
	watchers []*Server
}

// StartSentinel runs a Sentinel deployment until the test ends. The options apply to the
// primary and its replicas; those for TLS apply to the sentinels too.
func StartSentinel(tb testing.TB, opts ...Option) *Sentinel {
	tb.Helper()
	s := &Sentinel{}
	if err := s.start(tb.Context(), scratch(tb), opts); err != nil {
		closeAll(append(s.data, s.watchers...))
		tb.Fatal(err)
	}
	stopAtEnd(tb, append(s.Nodes(), s.watchers...)...)
	return s
}

func (s *Sentinel) start(ctx context.Context, dir string, opts []Option) (err error) {
	s.settings, err = configure(dir, opts)
	if err != nil {
		return err
	}
	data := s.settings.with(replicating(s.settings)...)
	s.data, err = runGroup(ctx, dir, []settings{data})
	if err != nil {
		return err
	}
	port := fmt.Sprint(s.data[0].Port())
	var others []settings
	for range replicas {
		others = append(others, data.with("replicaof 127.0.0.1 "+port))
	}
	for range sentinels {
		others = append(others, s.sentinel(port))
	}
	servers, err := runGroup(ctx, dir, others)
	if err != nil {
		return err
	}
	s.data, s.watchers = append(s.data, servers[:replicas]...), servers[replicas:]
	if err := each(s.watchers, func(_ int, client *redis.Client) error { return shortenIntervals(ctx, client) }); err != nil {
		return err
	}
	return s.awaitWhole(ctx, s.data[0])
}

// sentinel returns the settings of a sentinel. It does not need the users and the configuration of
// the other servers.
func (s *Sentinel) sentinel(port string) settings {
	lines := []string{
		fmt.Sprintf("sentinel monitor %s 127.0.0.1 %s %d", SentinelMaster, port, sentinels/2+1),
		"sentinel down-after-milliseconds " + SentinelMaster + " 600",
		"sentinel failover-timeout " + SentinelMaster + " 3000",
		"sentinel parallel-syncs " + SentinelMaster + " 2",
	}
	if s.settings.tls != tlsOff {
		lines = append(lines, "tls-replication yes")
	}
	if s.settings.password != "" {
		lines = append(lines, directive("sentinel", "auth-pass", SentinelMaster, s.settings.password))
	}
	if s.settings.sentinelPassword != "" {
		lines = append(lines, directive("sentinel", "sentinel-pass", s.settings.sentinelPassword))
	}
	return settings{
		tls: s.settings.tls, certificates: s.settings.certificates, password: s.settings.sentinelPassword,
		lines: lines, arguments: []string{"--sentinel"},
	}
}

// shortenIntervals makes the sentinel work faster than for real networks, where it publishes
// every 2 s and reads INFO every 10 s. The values have limits:
//
// During a fail-over the leader reads INFO every second, whatever the setting. The other
// sentinels undo the promotion after four publish periods, so these must not be shorter. A
// sentinel does not promote a replica whose last INFO is older than five pings, so five pings
// must take longer than that second (sentinelSelectSlave of Redis 7; with pings of 40 ms, no
// fail-over succeeded within 30 s).
//
// Servers without this command are only slower.
func shortenIntervals(ctx context.Context, sentinel *redis.Client) error {
	err := sentinel.Do(ctx, "sentinel", "debug", "info-period", "400", "ping-period", "400",
		"ask-period", "100", "publish-period", "700").Err()
	if _, refused := errors.AsType[redis.Error](err); refused {
		return nil
	}
	return err
}

// Nodes returns the primary and the replicas, in any order.
func (s *Sentinel) Nodes() []*Server { return append([]*Server{}, s.data...) }

// Sentinels returns the three sentinels.
func (s *Sentinel) Sentinels() []*Server { return s.watchers }

// Certificates returns the certificates of WithTLS and WithMutualTLS, or nil.
func (s *Sentinel) Certificates() *Certificates { return s.settings.certificates }

// URL returns a redis+sentinel:// or rediss+sentinel:// URL for the default user, with its
// password. It does not contain the sentinels' password.
func (s *Sentinel) URL() string { return s.URLFor("", s.settings.password) }

// URLFor is URL for another user.
func (s *Sentinel) URLFor(user, password string) string {
	return serverURL(s.settings, "+sentinel", addresses(s.watchers), "/"+SentinelMaster+"/0", user, password)
}

// Primary returns the server that the first sentinel names.
func (s *Sentinel) Primary(ctx context.Context) (primary *Server, err error) {
	err = s.watchers[0].control(func(client *redis.Client) error {
		place, err := client.Do(ctx, "sentinel", "get-master-addr-by-name", SentinelMaster).StringSlice()
		if err != nil {
			return err
		}
		for _, node := range s.data {
			if node.Addr() == strings.Join(place, ":") {
				primary = node
				return nil
			}
		}
		return fmt.Errorf("it names the primary %q", place)
	})
	return primary, err
}

// awaitWhole waits until every sentinel sees this primary running, the other sentinels and both
// replicas, and the replicas are in sync.
func (s *Sentinel) awaitWhole(ctx context.Context, primary *Server) error {
	want := fmt.Sprintf("status=ok,address=%s,slaves=%d,sentinels=%d", primary.Addr(), replicas, sentinels)
	err := until(ctx, "a whole Sentinel deployment", func() error {
		return each(s.watchers, func(_ int, client *redis.Client) error {
			state, err := client.Info(ctx, "sentinel").Result()
			if err != nil {
				return err
			}
			list, err := client.Do(ctx, "sentinel", "replicas", SentinelMaster).Slice()
			text := fmt.Sprint(list)
			linked := strings.Count(text, "flags slave ") == replicas && strings.Count(text, "master-link-status ok") == replicas
			if err == nil && (!strings.Contains(state, want) || !linked) {
				err = fmt.Errorf("it sees %s and the replicas %s", state, text)
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	return primary.inStep(ctx, replicas)
}

// Settle waits until both replicas have the writes that the primary had at the time of the
// call.
func (s *Sentinel) Settle(ctx context.Context) error {
	primary, err := s.Primary(ctx)
	if err != nil {
		return err
	}
	return primary.inStep(ctx, replicas)
}

// Failover lets the sentinels promote a replica while the primary runs, as an operator would.
// It returns the new primary when the deployment is complete again.
func (s *Sentinel) Failover(ctx context.Context) (*Server, error) {
	_, after, err := s.replace(ctx, func(*Server) error {
		return until(ctx, "a sentinel that starts the fail-over", func() error {
			return s.watchers[0].control(func(client *redis.Client) error {
				return client.Do(ctx, "sentinel", "failover", SentinelMaster).Err()
			})
		})
	})
	if err != nil {
		return nil, err
	}
	return after, s.awaitWhole(ctx, after)
}

// AwaitReplaced waits until another server than old is the primary, and the deployment is complete again.
func (s *Sentinel) AwaitReplaced(ctx context.Context, old *Server) error {
	after, err := s.awaitOther(ctx, old)
	if err != nil {
		return err
	}
	return s.awaitWhole(ctx, after)
}

// KillPrimary kills the primary with SIGKILL. It returns that server and the promoted replica.
func (s *Sentinel) KillPrimary(ctx context.Context) (killed, promoted *Server, err error) {
	return s.replace(ctx, func(primary *Server) error {
		primary.Kill()
		return nil
	})
}

// replace ends the primary's role by end, and waits until another server accepts writes.
func (s *Sentinel) replace(ctx context.Context, end func(primary *Server) error) (before, after *Server, err error) {
	before, err = s.Primary(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := end(before); err != nil {
		return nil, nil, err
	}
	after, err = s.awaitOther(ctx, before)
	return before, after, err
}

// awaitOther waits until the first sentinel names another primary than old, and that one has the role.
func (s *Sentinel) awaitOther(ctx context.Context, old *Server) (primary *Server, err error) {
	err = until(ctx, "another primary than "+old.Addr(), func() error {
		primary, err = s.Primary(ctx)
		if err != nil {
			return err
		}
		state, err := primary.info(ctx, "replication")
		if err == nil && (primary == old || state["role"] != "master") {
			err = fmt.Errorf("%s is a %s", primary.Addr(), state["role"])
		}
		return err
	})
	return primary, err
}
