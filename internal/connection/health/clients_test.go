package health

import (
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// network has servers in memory, for use with synctest. They reply OK to each command.
type network struct {
	ctx       context.Context
	handshake atomic.Int64 // how long the first reply on a connection takes
	conns     sync.Map     // the address of each open connection
	hangs     sync.Map     // has the addresses that do not respond
	dials     atomic.Int64

	dialErr   atomic.Pointer[error]  // if set, new connections fail
	rejection atomic.Pointer[string] // if set, the error reply to SET
}

func (n *network) dial(_ context.Context, _, addr string) (net.Conn, error) {
	if err := n.dialErr.Load(); err != nil {
		return nil, *err
	}
	client, server := net.Pipe()
	n.dials.Add(1)
	n.conns.Store(server, addr)
	go func() {
		defer n.conns.Delete(server)
		reply, delay := "%0\r\n", time.Duration(n.handshake.Load()) // for HELLO
		for request := make([]byte, 1024); ; reply, delay = "+OK\r\n", time.Millisecond {
			if _, err := server.Read(request); err != nil {
				return
			}
			if rejection := n.rejection.Load(); rejection != nil && bytes.HasPrefix(request, []byte("*5\r\n$3\r\nset")) {
				reply = "-" + *rejection + "\r\n"
			}
			select {
			case <-time.After(delay):
			case <-n.ctx.Done():
			}
			if _, hangs := n.hangs.Load(addr); !hangs {
				_, _ = server.Write([]byte(reply))
			}
		}
	}()
	return client, nil
}

func (n *network) reset(addr string) {
	for conn, to := range n.conns.Range {
		if to == addr {
			_ = conn.(net.Conn).Close()
		}
	}
}

func (n *network) open() (conns int) {
	for range n.conns.Range {
		conns++
	}
	return conns
}

// monitorOnNetwork returns a started monitor of the server "a", or of a Cluster with the masters "a" and "b".
func monitorOnNetwork(t *testing.T, isCluster, isHost bool, handshake time.Duration) (*Monitor, redis.UniversalClient, *network) {
	synctest.Sleep(100 * 365 * 24 * time.Hour) // synctest starts in 2000, but redisdial needs a time after the start of the process
	n := &network{ctx: t.Context()}
	n.handshake.Store(int64(handshake))
	options := redis.UniversalOptions{
		Addrs: []string{"a"}, Dialer: n.dial, ReadTimeout: 10 * time.Second, ContextTimeoutEnabled: true, MaxRetries: -1, Protocol: 2,
		DisableIdentity: true, MaintNotificationsConfig: redisdial.NoMaintenance(),
	}
	var client redis.UniversalClient
	if isCluster {
		cluster := options.Cluster()
		cluster.NewClient, cluster.DisableRoutingPolicies = redisdial.NewClient, true
		cluster.ClusterSlots = func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{{End: 8191, Nodes: []redis.ClusterNode{{Addr: "a"}}}, {Start: 8192, End: 16383, Nodes: []redis.ClusterNode{{Addr: "b"}}}}, nil
		}
		client = redis.NewClusterClient(cluster)
	} else {
		client = redisdial.NewClient(options.Simple())
	}
	o := testOptions(t)
	o.Host = isHost
	m := New(client, o)
	m.Start()
	t.Cleanup(func() {
		m.Close()
		_ = client.Close()
		synctest.Sleep(time.Minute)
		if n.open() > 0 {
			t.Errorf("got %d open connections after Close", n.open())
		}
	})
	return m, client, n
}

func wantStateAfter(t *testing.T, m *Monitor, d time.Duration, want State) {
	t.Helper()
	synctest.Sleep(d)
	if got := m.Status(); got.State != want {
		t.Fatalf("got %v (%s) after %v; want %v", got.State, got.Reason, d, want)
	}
}

func TestMonitor_is_up_if_the_client_can_connect_within_its_own_timeouts(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ isCluster, isHost bool }{
		"one server":                       {},
		"a Cluster":                        {isCluster: true},
		"the application's client":         {isHost: true},
		"the application's Cluster client": {isCluster: true, isHost: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m, client, n := monitorOnNetwork(t, test.isCluster, test.isHost, 4*time.Second)
				wantStateAfter(t, m, 30*time.Second, Up)
				brief, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := client.Set(brief, "lock", "", 0).Err(); err != nil {
					t.Errorf("got %v for a request with a short deadline; want an open connection", err)
				}

				since := m.Status().Since
				for range 60 { // there are no probes while traffic succeeds
					m.Observe(nil, rediserr.OK)
					synctest.Sleep(time.Second / 2)
				}
				wantStateAfter(t, m, 30*time.Second, Up)
				if !m.Status().Since.Equal(since) {
					t.Error("the first probe after the traffic has failed")
				}

				n.reset("a")
				wantStateAfter(t, m, 30*time.Second, Up)
				m.AwaitProbes(t.Context()) // a hang between the write and the PINGs of a probe would take one more probe
				n.hangs.Store("a", true)
				n.hangs.Store("b", true)
				wantStateAfter(t, m, 3200*time.Millisecond, Down)
			})
		})
	}
}

func TestMonitor_uses_a_slow_Cluster_in_which_one_master_hangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, _, n := monitorOnNetwork(t, true, false, 2*time.Second)
		n.hangs.Store("a", true)
		wantStateAfter(t, m, time.Minute, Degraded)
		n.hangs.Clear()
		wantStateAfter(t, m, time.Minute, Up)
	})
}

func TestMonitor_does_not_wait_for_its_spare_client_after_a_hang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, client, n := monitorOnNetwork(t, false, false, time.Millisecond)
		n.hangs.Store("a", true)
		wantStateAfter(t, m, time.Minute, Down)
		if dials, open := n.dials.Load(), n.open(); dials > 65 || open > 2 {
			t.Errorf("got %d dials in a minute, and %d open connections; want about one dial a second, and 2", dials, open)
		}
		n.hangs.Clear()
		wantStateAfter(t, m, 1300*time.Millisecond, Up)
		_ = client.Close() // leaves the connections of the probes
		synctest.Sleep(step)
		if n.open() != 1 {
			t.Errorf("got %d open connections after the recovery; want 1", n.open())
		}
	})
}

func TestMonitor_is_down_if_new_connections_are_denied_but_not_if_they_only_fail(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error]State{
		&net.DNSError{Err: "no such host"}:                                       Up,
		&tls.CertificateVerificationError{}:                                      Down,
		replyError("ERR invalid password"):                                       Down, // as proxies reply
		replyError("ERR AUTH <password> called without any password configured"): Down,
		denied.err: Down,
	} {
		for _, isCluster := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				m, _, n := monitorOnNetwork(t, isCluster, false, time.Millisecond)
				for range 60 { // there are no probes while traffic succeeds
					m.Observe(nil, rediserr.OK)
					synctest.Sleep(time.Second / 2)
				}
				n.dialErr.Store(&cause)
				m.Observe(cause, rediserr.Classify(t.Context(), cause))
				wantStateAfter(t, m, time.Second, want)
				wantStateAfter(t, m, 10*time.Second, want)
				n.dialErr.Store(nil)
				wantStateAfter(t, m, 2*time.Second, Up)
			})
		}
	}
}

func TestMonitor_rarely_connects_to_a_master_that_rejects_writes(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		reply              string
		isCluster          bool
		minDials, maxDials int64 // in 30 s
	}{
		{reply: "OOM command not allowed", minDials: 9, maxDials: 10},
		{reply: "NOREPLICAS Not enough good replicas to write.", minDials: 9, maxDials: 10},
		{reply: "ERR quota exceeded", minDials: 7, maxDials: 10},
		{reply: "OOM command not allowed", isCluster: true},
		{reply: "CLUSTERDOWN The cluster is down", isCluster: true, minDials: 6, maxDials: 6},
		{reply: "READONLY You can't write against a read only replica.", minDials: 250, maxDials: 450},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, _, n := monitorOnNetwork(t, test.isCluster, false, time.Millisecond)
			n.rejection.Store(&test.reply)
			wantStateAfter(t, m, 2*time.Second, Down)
			n.dials.Store(0)
			wantStateAfter(t, m, 30*time.Second, Down)
			if dials := n.dials.Load(); dials < test.minDials || dials > test.maxDials {
				t.Errorf("got %d dials; want %+v", dials, test)
			}
			n.rejection.Store(nil)
			wantStateAfter(t, m, time.Second, Up)
		})
	}
}

func TestMonitor_notices_that_a_Cluster_hangs_after_only_its_probes_have_timed_out(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, _, n := monitorOnNetwork(t, true, false, time.Millisecond)
		wantStateAfter(t, m, step, Up)
		n.hangs.Store("a", true)
		n.hangs.Store("b", true)
		m.Observe(timesOut.err, rediserr.Unavailable)
		for range 100 {
			m.Observe(nil, rediserr.OK)
			wantStateAfter(t, m, 50*time.Millisecond, Degraded)
		}
		wantStateAfter(t, m, 3*time.Second, Down)
	})
}

func TestClients_keep_a_Cluster_client_that_a_new_one_would_not_improve_on(t *testing.T) {
	t.Parallel()
	clusterDown := result{err: replyError("CLUSTERDOWN The cluster is down")}
	oneMasterHangs := result{usable: true, err: timesOut.err}
	for name, test := range map[string]struct {
		probes                     []result
		age, failsFor              time.Duration
		hasMoved, isSpare, wantNew bool
	}{
		"it is still connecting":           {probes: []result{timesOut, timesOut}, age: time.Hour},
		"the Cluster is down":              {probes: []result{succeeds, clusterDown}, age: time.Hour},
		"the Cluster is down again":        {probes: []result{succeeds, clusterDown}, failsFor: time.Hour},
		"the masters have just moved":      {probes: []result{clusterDown}, hasMoved: true},
		"it has worked":                    {probes: []result{succeeds, timesOut}, wantNew: true},
		"it has reached one master":        {probes: []result{oneMasterHangs, timesOut}, wantNew: true},
		"it has had a reply":               {probes: []result{clusterDown, timesOut}, wantNew: true},
		"it has been the spare":            {probes: []result{timesOut}, isSpare: true, wantNew: true},
		"it has timed out for long":        {probes: []result{timesOut}, failsFor: clusterPatience, wantNew: true},
		"it times out at former nodes":     {probes: []result{timesOut}, hasMoved: true, wantNew: true},
		"former nodes say that it is down": {probes: []result{clusterDown}, age: maxAgeWhileRejected, hasMoved: true, wantNew: true},
	} {
		monitored := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{silentServer(t)}, ReadTimeout: time.Hour})
		c := newClients(monitored, testOptions(t))
		c.choose(t.Context())
		if test.isSpare {
			c.spare, c.spareResult = newConnector(redisdial.Separate(monitored, setSpareOptions), c.key), &succeeds
			c.prepareNext(timesOut, rediserr.ReasonNone)
		}
		c.ownSince, c.ownFailsSince = time.Now().Add(-test.age), time.Now().Add(-test.failsFor)
		if test.hasMoved {
			c.own.(*redis.ClusterClient).Options().Addrs[0] = silentServer(t)
		}
		for _, r := range test.probes {
			c.prepareNext(r, rediserr.ReasonNone)
		}
		if isReplaced := c.own == nil; isReplaced != test.wantNew {
			t.Errorf("%s: the client is replaced: %t; want %t", name, isReplaced, test.wantNew)
		}
		c.close()
		_ = monitored.Close()
	}
}

func TestProbes_switch_to_the_spare_client_only_if_it_reaches_more_masters(t *testing.T) {
	t.Parallel()
	oneMasterHangs := result{usable: true, err: timesOut.err}
	for ofSpare, isBetter := range map[result]bool{succeeds: true, oneMasterHangs: false} {
		c := newClients(patientClient(t, silentServer(t)), testOptions(t))
		c.spare = newConnector(patientClient(t, silentServer(t)), c.key)
		c.choose(t.Context())
		c.spare.last.Store(&ofSpare) // during the probe, so Redis may just have recovered
		c.prepareNext(oneMasterHangs, rediserr.ReasonTimeout)
		if c.spare == nil || c.spare.isBusy.Load() == isBetter {
			t.Fatalf("%+v: want a spare that tries again only if it has not done better", ofSpare)
		}
		c.choose(t.Context())
		c.prepareNext(oneMasterHangs, rediserr.ReasonTimeout)
		if isTaken := c.spare == nil; isTaken != isBetter {
			t.Errorf("%+v: the probes use the spare: %t; want %t", ofSpare, isTaken, isBetter)
		}
		c.close()
	}
}

func TestClients_connect_the_monitored_client_only_where_that_delays_no_recovery(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		isHost, isHealthy  bool
		poolSize, maxConns int
		probe              result
		want               bool
	}{
		"only the traffic times out": {probe: succeeds, want: true},
		"nothing has failed":         {probe: succeeds, isHealthy: true},
		"Redis hangs":                {probe: timesOut},
		"the application's client":   {isHost: true, probe: timesOut, want: true},
		"it has no failure":          {isHost: true, probe: succeeds, isHealthy: true},
		"it has a pool of one":       {isHost: true, poolSize: 1, probe: timesOut},
		"it has a maximum of one":    {isHost: true, maxConns: 1, probe: timesOut},
	} {
		options := redis.UniversalOptions{Addrs: []string{silentServer(t)}, ReadTimeout: time.Hour, PoolSize: test.poolSize, MaxActiveConns: test.maxConns}
		for _, client := range []redis.UniversalClient{redis.NewClient(options.Simple()), redis.NewClusterClient(options.Cluster())} {
			o, lastFailure := testOptions(t), rediserr.ReasonTimeout
			o.Host = test.isHost
			if test.isHealthy {
				lastFailure = rediserr.ReasonNone
			}
			c := newClients(client, o)
			c.choose(t.Context())
			c.prepareNext(test.probe, lastFailure)
			if got := c.traffic.isBusy.Load(); got != test.want {
				t.Errorf("%s: the %T connects: %t; want %t", name, client, got, test.want)
			}
			c.close()
			_ = client.Close()
		}
	}
}
