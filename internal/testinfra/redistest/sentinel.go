//go:build unix

package redistest

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// SentinelMaster is the name of the primary in the sentinels' configuration.
const SentinelMaster = "redistest"

const (
	replicaCount  = 2
	sentinelCount = 3
)

// Sentinel is a primary with two replicas and three sentinels.
//
// Replication is asynchronous: a failover loses the writes that the new primary has not received. Call Settle first
// to prevent that.
type Sentinel struct {
	settings  settings
	nodes     []*Server // the primary and the replicas
	sentinels []*Server
}

// StartSentinel runs a Sentinel deployment until the test ends. The options apply to the
// primary and its replicas; those for TLS apply to the sentinels too.
func StartSentinel(tb testing.TB, opts ...Option) *Sentinel {
	tb.Helper()
	s := &Sentinel{}
	if err := s.start(tb.Context(), scratch(tb), opts); err != nil {
		closeAll(slices.Concat(s.nodes, s.sentinels))
		tb.Fatal(err)
	}
	stopAtEnd(tb, slices.Concat(s.nodes, s.sentinels)...)
	return s
}

func (s *Sentinel) start(ctx context.Context, dir string, opts []Option) (err error) {
	s.settings, err = configure(dir, opts)
	if err != nil {
		return err
	}
	node := s.settings.with(replicationDirectives(s.settings)...)
	primary, err := runBelow(ctx, dir, node)
	if err != nil {
		return err
	}
	s.nodes = []*Server{primary}

	port := strconv.Itoa(primary.Port())
	replicas := slices.Repeat([]settings{node.with("replicaof 127.0.0.1 " + port)}, replicaCount)
	sentinels := slices.Repeat([]settings{s.sentinelSettings(port)}, sentinelCount)
	others, err := runGroup(ctx, dir, slices.Concat(replicas, sentinels))
	if err != nil {
		return err
	}
	s.nodes = append(s.nodes, others[:replicaCount]...)
	s.sentinels = others[replicaCount:]

	err = each(s.sentinels, func(_ int, client *redis.Client) error { return shortenIntervals(ctx, client) })
	if err != nil {
		return err
	}
	return s.awaitWhole(ctx, primary)
}

// sentinelSettings returns the settings of a sentinel. It does not need the users and the configuration of
// the other servers.
func (s *Sentinel) sentinelSettings(port string) settings {
	lines := []string{
		fmt.Sprintf("sentinel monitor %s 127.0.0.1 %s %d", SentinelMaster, port, sentinelCount/2+1),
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

// shortenIntervals shortens a sentinel's timers to speed up failovers. By default, a sentinel publishes every 2 s and
// reads INFO every 10 s. The intervals cannot be arbitrarily short:
//
// During a failover the leader reads INFO every second, whatever the setting. The other sentinels undo the promotion
// after four publish periods, so four periods must not be shorter than that second. A sentinel does not promote a
// replica whose last INFO is older than five pings, so five pings must take longer than that second
// (sentinelSelectSlave of Redis 7; with pings of 40 ms, no failover succeeded within 30 s).
//
// If the server rejects SENTINEL DEBUG, the error is ignored, and failovers just take longer.
func shortenIntervals(ctx context.Context, sentinel *redis.Client) error {
	err := sentinel.Do(ctx, "sentinel", "debug", "info-period", "400", "ping-period", "400",
		"ask-period", "100", "publish-period", "700").Err()
	if _, refused := errors.AsType[redis.Error](err); refused {
		return nil
	}
	return err
}

// Nodes returns the primary and the replicas, in any order.
func (s *Sentinel) Nodes() []*Server { return slices.Clone(s.nodes) }

// Sentinels returns the three sentinels.
func (s *Sentinel) Sentinels() []*Server { return s.sentinels }

// Certificates returns the certificates of WithTLS and WithMutualTLS, or nil.
func (s *Sentinel) Certificates() *Certificates { return s.settings.certificates }

// URL returns a redis+sentinel:// or rediss+sentinel:// URL for the default user, with its
// password. It does not contain the sentinels' password.
func (s *Sentinel) URL() string { return s.URLFor("", s.settings.password) }

// URLFor returns the deployment's URL with the credentials of another user.
func (s *Sentinel) URLFor(user, password string) string {
	return s.settings.url(user, password, url.URL{Scheme: "+sentinel", Host: addresses(s.sentinels), Path: "/" + SentinelMaster + "/0"})
}

// Primary returns the server that the first sentinel reports.
func (s *Sentinel) Primary(ctx context.Context) (primary *Server, err error) {
	err = s.sentinels[0].control(func(client *redis.Client) error {
		hostAndPort, err := client.Do(ctx, "sentinel", "get-master-addr-by-name", SentinelMaster).StringSlice()
		if err != nil {
			return err
		}
		for _, node := range s.nodes {
			if node.Addr() == strings.Join(hostAndPort, ":") {
				primary = node
				return nil
			}
		}
		return fmt.Errorf("it names the primary %q", hostAndPort)
	})
	return primary, err
}

// awaitWhole waits until every sentinel sees this primary running, the other sentinels and both
// replicas, and the replicas are in sync.
func (s *Sentinel) awaitWhole(ctx context.Context, primary *Server) error {
	err := until(ctx, "a whole Sentinel deployment", func() error {
		return each(s.sentinels, func(_ int, client *redis.Client) error { return checkSentinelsView(ctx, client, primary) })
	})
	if err != nil {
		return err
	}
	return primary.awaitReplicas(ctx, replicaCount)
}

// checkSentinelsView returns an error unless the sentinel reports this primary, both replicas as healthy, and all sentinels.
func checkSentinelsView(ctx context.Context, sentinel *redis.Client, primary *Server) error {
	state, err := sentinel.Info(ctx, "sentinel").Result()
	if err != nil {
		return err
	}
	reply, err := sentinel.Do(ctx, "sentinel", "replicas", SentinelMaster).Slice()
	if err != nil {
		return err
	}

	wantState := fmt.Sprintf("status=ok,address=%s,slaves=%d,sentinels=%d", primary.Addr(), replicaCount, sentinelCount)
	replicas := fmt.Sprint(reply)
	healthy := strings.Count(replicas, "flags slave ")
	linked := strings.Count(replicas, "master-link-status ok")
	if !strings.Contains(state, wantState) || healthy != replicaCount || linked != replicaCount {
		return fmt.Errorf("it sees %s and the replicas %s", state, replicas)
	}
	return nil
}

// Failover lets the sentinels promote a replica while the primary runs, as an operator would.
// It returns the new primary when the deployment is complete again.
func (s *Sentinel) Failover(ctx context.Context) (*Server, error) {
	old, err := s.Primary(ctx)
	if err != nil {
		return nil, err
	}
	err = until(ctx, "a sentinel that starts the failover", func() error {
		return s.sentinels[0].do(ctx, "sentinel", "failover", SentinelMaster)
	})
	if err != nil {
		return nil, err
	}
	promoted, err := s.awaitOther(ctx, old)
	if err != nil {
		return nil, err
	}
	return promoted, s.awaitWhole(ctx, promoted)
}

// KillPrimary kills the primary with SIGKILL. It returns that server and the promoted replica.
func (s *Sentinel) KillPrimary(ctx context.Context) (killed, promoted *Server, err error) {
	killed, err = s.Primary(ctx)
	if err != nil {
		return nil, nil, err
	}
	killed.Kill()
	promoted, err = s.awaitOther(ctx, killed)
	return killed, promoted, err
}

// awaitOther waits until the first sentinel reports a primary other than old, and that server reports itself as a master.
func (s *Sentinel) awaitOther(ctx context.Context, old *Server) (primary *Server, err error) {
	err = until(ctx, "another primary than "+old.Addr(), func() error {
		primary, err = s.Primary(ctx)
		if err != nil {
			return err
		}
		state, err := primary.info(ctx, "replication")
		if err != nil {
			return err
		}
		if primary == old || state["role"] != "master" {
			return fmt.Errorf("%s is a %s", primary.Addr(), state["role"])
		}
		return nil
	})
	return primary, err
}
