package health

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func newClient(t *testing.T, o redis.Options) *redis.Client {
	t.Helper()
	client := redis.NewClient(&o)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// probe returns a function that makes a probe and checks its reason and whether Redis is usable.
func probe(t *testing.T, client redis.UniversalClient, o Options) (*prober, func(want rediserr.Reason)) {
	t.Helper()
	p := newProber(client, o)
	t.Cleanup(func() { _ = p.close() })
	return p, func(want rediserr.Reason) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), probeTimeout)
		defer cancel()
		if got := p.probe(ctx); rediserr.ReasonOf(got.err) != want || got.usable != (want == "") {
			t.Errorf("got %+v; want the reason %q", got, want)
		}
	}
}

func TestProbe_writes_a_key_and_returns_why_that_was_refused(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	_, probe := probe(t, newClient(t, redis.Options{Addr: server.Addr()}), optionsOf(t, new(telemetrytest.Log)))
	probe("")
	if names := server.Keys(); len(names) != 1 || !strings.HasPrefix(names[0], "ns:") || server.TTL(names[0]) != probeTTL {
		t.Errorf("got keys %q; want one in the namespace, with a TTL", names)
	}
	for reply, want := range map[string]rediserr.Reason{
		"READONLY You can't write against a read only replica.":        rediserr.ReasonReadOnly,
		"OOM command not allowed when used memory > 'maxmemory'.":      rediserr.ReasonOOM,
		"CLUSTERDOWN The cluster is down":                              rediserr.ReasonClusterDown,
		"NOPERM this user has no permissions to run the 'set' command": rediserr.ReasonDenied, // nor for PING
		"ERR max number of clients reached":                            rediserr.ReasonClients,
		"WRONGTYPE x":                                                  "",
		"UNBLOCKED x":                                                  "",
	} {
		server.SetError(reply)
		probe(want)
		server.SetError("")
		probe("")
	}
	server.Close()
	for range 3 * probePool { // without redisdial, the pool would now dial once a second only
		probe(rediserr.ReasonConnection)
	}
	mini.Restart(t, server)
	probe("")
}

// Neither the client's time-outs nor its full pool delay a probe.
func TestProbe_has_a_connection_of_its_own(t *testing.T) {
	t.Parallel()
	slow := redis.Options{
		Addr: silentServer(t), MaxRetries: 10, DialTimeout: time.Hour, ReadTimeout: time.Hour, WriteTimeout: time.Hour, PoolTimeout: time.Hour, PoolSize: 1,
	}
	_, silent := probe(t, newClient(t, slow), optionsOf(t, new(telemetrytest.Log)))
	began := time.Now()
	silent(rediserr.ReasonTimeout)
	if time.Since(began) > 3*time.Second {
		t.Errorf("took %v; want at most 3s", time.Since(began))
	}
	slow.Addr = mini.Start(t).Addr()
	client := newClient(t, slow)
	_, probe := probe(t, client, optionsOf(t, new(telemetrytest.Log)))
	if err := client.Watch(t.Context(), func(*redis.Tx) error {
		probe("")
		return nil
	}, "k"); err != nil { // uses the only connection
		t.Error(err)
	}
}

// silentServer accepts connections and never answers.
func silentServer(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	return listener.Addr().String()
}

// commands is a hook that fails SET, and counts those that are not probes.
type commands struct {
	redis.Hook
	err     error
	traffic atomic.Int64
}

func (*commands) DialHook(next redis.DialHook) redis.DialHook { return next }
func (*commands) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (c *commands) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() != "set" {
			return next(ctx, cmd)
		}
		if !IsProbe(ctx) {
			c.traffic.Add(1)
		}
		if c.err != nil {
			cmd.SetErr(c.err)
			return c.err
		}
		return next(ctx, cmd)
	}
}

// A user who may not write any more, because an operator changed its rules, is an outage.
func TestProbe_uses_PING_if_it_could_never_write(t *testing.T) {
	t.Parallel()
	for _, wrote := range []bool{false, true} {
		p, probe := probe(t, newClient(t, redis.Options{Addr: mini.Start(t).Addr()}), optionsOf(t, new(telemetrytest.Log)))
		want := rediserr.ReasonNone
		if wrote {
			probe(rediserr.ReasonNone)
			want = rediserr.ReasonDenied
		} else {
			p.client = redisdial.Separate(p.monitored, setProbeOptions)
		}
		p.client.AddHook(&commands{err: replyError("NOPERM this user has no permissions to run the 'set' command")})
		probe(want)
	}
}

// A failed probe that also counted as traffic would be two failures, and so lead to Down.
func TestProbe_through_the_monitored_client_does_not_count_as_traffic(t *testing.T) {
	t.Parallel()
	client := newClient(t, redis.Options{Addr: mini.Start(t).Addr(), MaxRetries: -1})
	var seen commands
	client.AddHook(&seen)
	_, probe := probe(t, struct{ *redis.Client }{client}, optionsOf(t, new(telemetrytest.Log))) // a client of an unknown type
	probe("")
	if seen.traffic.Load() != 0 {
		t.Errorf("got %d commands of traffic; want none", seen.traffic.Load())
	}
}

// tunnel is a hook that dials another address, as a host may do.
type tunnel struct {
	commands
	addr string
}

func (d *tunnel) DialHook(redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, d.addr)
	}
}

func TestProbe_uses_the_hosts_client(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	client := newClient(t, redis.Options{Addr: silentServer(t), MaxRetries: -1})
	client.AddHook(&tunnel{addr: server.Addr()})
	o := optionsOf(t, new(telemetrytest.Log))
	o.Host = true
	_, probe := probe(t, client, o)
	probe("")
	server.Close()
	probe(rediserr.ReasonConnection)
}
