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
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func newClient(t *testing.T, o redis.Options) *redis.Client {
	t.Helper()
	client := redis.NewClient(&o)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

type testProber struct {
	*prober
	t *testing.T
}

func newTestProber(t *testing.T, client redis.UniversalClient, o Options) testProber {
	p := newProber(client, o)
	p.status = func() Status { return Status{} }
	t.Cleanup(p.close)
	return testProber{p, t}
}

// wantReason makes a probe. With ReasonNone it has to succeed, with any other reason to fail.
func (p testProber) wantReason(want rediserr.Reason) {
	p.t.Helper()
	timeout := time.Minute // a busy machine must not turn another reason into a timeout
	if want == rediserr.ReasonTimeout {
		timeout = probeTimeout
	}
	ctx, cancel := context.WithTimeout(p.t.Context(), timeout)
	defer cancel()
	got := p.probe(ctx)
	if rediserr.ReasonOf(got.err) != want || got.usable != (want == rediserr.ReasonNone) {
		p.t.Errorf("got %+v; want the reason %q", got, want)
	}
}

func (p testProber) wantSuccess() {
	p.t.Helper()
	p.wantReason(rediserr.ReasonNone)
}

func TestProbe_writes_a_key_and_returns_why_that_was_rejected(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	p := newTestProber(t, newClient(t, redis.Options{Addr: server.Addr()}), testOptions(t))
	p.wantSuccess()
	if names := server.Keys(); len(names) != 1 || !strings.HasPrefix(names[0], "ns:") || server.TTL(names[0]) != probeTTL {
		t.Errorf("got keys %q; want one in the namespace, with a TTL", names)
	}
	for reply, want := range map[string]rediserr.Reason{
		"READONLY You can't write against a read only replica.":        rediserr.ReasonReadOnly,
		"OOM command not allowed when used memory > 'maxmemory'.":      rediserr.ReasonOOM,
		"CLUSTERDOWN The cluster is down":                              rediserr.ReasonClusterDown,
		"NOPERM this user has no permissions to run the 'set' command": rediserr.ReasonDenied, // nor for PING
		"ERR max number of clients reached":                            rediserr.ReasonClients,
		"WRONGTYPE x":                                                  rediserr.ReasonNone,
		"UNBLOCKED x":                                                  rediserr.ReasonNone,
	} {
		server.SetError(reply)
		p.wantReason(want)
		server.SetError("")
		p.wantSuccess()
	}
	server.Close()
	for range 3 * probePool { // without redisdial, the pool would now dial once a second only
		p.wantReason(rediserr.ReasonConnection)
	}
	mini.Restart(t, server)
	p.wantSuccess()
}

// patientClient has one connection, and timeouts of an hour.
func patientClient(t *testing.T, addr string) *redis.Client {
	return newClient(t, redis.Options{
		Addr: addr, PoolSize: 1, MaxRetries: 10,
		DialTimeout: time.Hour, ReadTimeout: time.Hour, WriteTimeout: time.Hour, PoolTimeout: time.Hour,
	})
}

func TestProbe_is_not_delayed_by_the_timeouts_of_the_client(t *testing.T) {
	t.Parallel()
	p := newTestProber(t, patientClient(t, silentServer(t)), testOptions(t))
	watch := testinfra.StartStopwatch(t)
	p.wantReason(rediserr.ReasonTimeout)
	if took := watch.Elapsed(); took > 3*time.Second {
		t.Errorf("took %v; want at most 3s", took)
	}
}

func TestProbe_is_not_delayed_by_a_full_pool(t *testing.T) {
	t.Parallel()
	client := patientClient(t, mini.Start(t).Addr())
	p := newTestProber(t, client, testOptions(t))
	withTheOnlyConnection := func(*redis.Tx) error {
		p.wantSuccess()
		return nil
	}
	if err := client.Watch(t.Context(), withTheOnlyConnection, "k"); err != nil {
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

func denySet(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
	if cmd.Name() == "set" {
		return errSetDenied
	}
	return send(ctx, cmd)
}

var errSetDenied = replyError("NOPERM this user has no permissions to run the 'set' command")

func TestProbe_uses_PING_if_it_could_never_write(t *testing.T) {
	t.Parallel()
	p := newTestProber(t, newClient(t, redis.Options{Addr: mini.Start(t).Addr()}), testOptions(t))
	p.own = redisdial.Separate(p.monitored, setProbeOptions)
	p.own.AddHook(redistest.OnCommand(denySet))
	p.wantSuccess()
}

// An operator has changed the user's rules, which is an outage.
func TestProbe_fails_if_it_may_no_longer_write(t *testing.T) {
	t.Parallel()
	p := newTestProber(t, newClient(t, redis.Options{Addr: mini.Start(t).Addr()}), testOptions(t))
	p.wantSuccess()
	p.own.AddHook(redistest.OnCommand(denySet))
	p.wantReason(rediserr.ReasonDenied)
}

// A failed probe that also counted as traffic would be two failures, and so lead to Down.
func TestProbe_through_the_monitored_client_does_not_count_as_traffic(t *testing.T) {
	t.Parallel()
	client := newClient(t, redis.Options{Addr: mini.Start(t).Addr(), MaxRetries: -1})
	var traffic atomic.Int64
	client.AddHook(redistest.OnCommand(func(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
		if cmd.Name() == "set" && !IsProbe(ctx) {
			traffic.Add(1)
		}
		return send(ctx, cmd)
	}))
	p := newTestProber(t, struct{ *redis.Client }{client}, testOptions(t)) // a client of an unknown type
	p.wantSuccess()
	if traffic.Load() != 0 {
		t.Errorf("got %d commands of traffic; want none", traffic.Load())
	}
}

// tunnel is a hook that dials another address, as a host may do.
type tunnel struct {
	redis.Hook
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
	client.AddHook(&tunnel{Hook: redistest.PassOn, addr: server.Addr()})
	o := testOptions(t)
	o.Host = true
	p := newTestProber(t, client, o)
	p.wantSuccess()
	server.Close()
	p.wantReason(rediserr.ReasonConnection)
}
