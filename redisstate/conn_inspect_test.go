package redisstate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/redisurl"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
)

// serve starts a server with these commands, and returns its address.
func serve(t *testing.T, commands map[string]server.Cmd) string {
	t.Helper()
	s, err := server.NewServer("127.0.0.1:0")
	must(t, err)
	t.Cleanup(s.Close)
	for name, answer := range commands {
		must(t, s.Register(name, answer))
	}
	return s.Addr().String()
}

// inspect inspects a server with this reply to INFO.
func inspect(t *testing.T, info string) (Report, error) {
	t.Helper()
	says := func(answer string) server.Cmd {
		return func(c *server.Peer, _ string, _ []string) { c.WriteBulk(answer) }
	}
	address := serve(t, map[string]server.Cmd{"PING": says("PONG"), "INFO": says(info)})
	return connect(t, Options{URL: "redis://" + address, Logger: slog.New(slog.DiscardHandler)}).Inspect(t.Context())
}

func TestInspect_rejects_a_Redis_that_is_too_old(t *testing.T) {
	t.Parallel()
	inspectVersion := func(version string) (Report, error) {
		return inspect(t, "# Server\r\nredis_version:"+version+"\r\nrole:master\r\n")
	}
	for _, old := range []string{"6.2.14", "5.0.3"} {
		wantError(t, old, errorOf(inspectVersion(old)), ErrUnsuitable, "7.0 or newer")
	}
	for _, version := range []string{"7.0.0", "7.2.4", "8.0.1", "10.0.0", "255.255.255", "", "unstable"} {
		report, err := inspectVersion(version)
		if err != nil || report.Nodes[0].Version != version {
			t.Errorf("got %+v, %v; want a node of the version %q", report, err, version)
		}
	}
}

func TestInspect_finds_nothing_on_an_embedded_Redis(t *testing.T) {
	t.Parallel()
	var log telemetrytest.Log
	conn := connect(t, Options{URL: "embedded://" + t.Name(), SlowThreshold: -1, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	report, err := conn.Inspect(t.Context())
	if err != nil || len(report.Findings) != 0 || report.Deployment != "embedded" || log.String() != "" {
		t.Fatalf("got %+v, %v and the log %q; want no findings", report, err, log.String())
	}
}

func TestInspect_rejects_a_replica(t *testing.T) {
	t.Parallel()
	for k, want := range map[redisurl.Kind]error{
		redisurl.Standalone: ErrUnsuitable, redisurl.UnixSocket: ErrUnsuitable,
		redisurl.Sentinel: rediserr.ErrUnavailable, redisurl.Cluster: rediserr.ErrUnavailable,
	} {
		err := (&Conn{kind: k}).checkUsable(NodeReport{Address: "h:1", Version: "7.0.0", Role: "slave"})
		if !errors.Is(err, want) || !strings.Contains(err.Error(), "h:1") {
			t.Errorf("%s: got %v; want %v", k, err, want)
		}
	}
}

// valkeyInfo is the beginning of INFO on Valkey 8.0 without its compatibility mode.
const valkeyInfo = "# Server\r\nredis_version:7.2.4\r\nserver_name:valkey\r\nvalkey_version:8.0.1\r\nserver_mode:MODE\r\nrole:master\r\n"

func TestInspect_rejects_a_Cluster_node_and_a_Sentinel_of_Valkey(t *testing.T) {
	t.Parallel()
	inspectMode := func(mode string) (Report, error) { return inspect(t, strings.Replace(valkeyInfo, "MODE", mode, 1)) }
	wantError(t, "cluster", errorOf(inspectMode("cluster")), ErrUnsuitable, "redis+cluster://")
	wantError(t, "sentinel", errorOf(inspectMode("sentinel")), ErrUnsuitable, "redis+sentinel://")

	report, err := inspectMode("standalone")
	if err != nil || report.Nodes[0].Mode != "standalone" {
		t.Errorf("got %+v, %v; want a standalone node", report, err)
	}
}

func TestInspect_warns_of_missing_persistence_and_unassigned_slots(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		info, finding string
		want          bool
	}{
		{info: "aof_enabled:0", finding: "no append-only file", want: true},
		{info: "aof_enabled:1", finding: "no append-only file"},
		{info: "cluster_slots_assigned:16000", finding: "slots have a master", want: true},
		{info: "cluster_slots_assigned:16384", finding: "slots have a master"},
	} {
		report, err := inspect(t, "redis_version:7.0.0\r\nrole:master\r\n"+test.info+"\r\n")
		if err != nil || strings.Contains(fmt.Sprint(report.Findings), test.finding) != test.want {
			t.Errorf("%s: got %v, %v; want %q among them: %t", test.info, report.Findings, err, test.finding, test.want)
		}
	}
}

// newClusterClient returns the client of a Cluster that has one node.
func newClusterClient(t *testing.T, address string, o *redis.ClusterOptions) *redis.ClusterClient {
	t.Helper()
	o.ClusterSlots = func(context.Context) ([]redis.ClusterSlot, error) {
		return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: address}}}}, nil
	}
	client := redis.NewClusterClient(o)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func inspectClient(t *testing.T, client redis.UniversalClient) (Report, error) {
	t.Helper()
	o := quiet()
	o.Client = client
	return connect(t, o).Inspect(t.Context())
}

func TestInspect_names_the_nodes_of_a_Cluster_and_warns_of_reads_from_replicas(t *testing.T) {
	t.Parallel()
	node := newServer(t)
	for _, readOnly := range []bool{false, true} {
		report, err := inspectClient(t, newClusterClient(t, node.Addr(), &redis.ClusterOptions{ReadOnly: readOnly}))
		if err != nil || len(report.Nodes) != 1 || !strings.HasSuffix(report.Nodes[0].Address, ":"+node.Port()) { // go-redis drops a loopback host
			t.Errorf("got %+v, %v; want the node %s", report.Nodes, err, node.Addr())
		}
		if slices.ContainsFunc(report.Findings, func(f Finding) bool { return f.Topic == TopicReplicaRead }) != readOnly {
			t.Errorf("got %+v; want a warning of reads from replicas: %t", report.Findings, readOnly)
		}
	}
}

func TestInspect_does_not_take_other_errors_for_a_wrong_deployment(t *testing.T) {
	t.Parallel()
	for _, cause := range []error{errLoading, replyError("NOAUTH Authentication required."), io.EOF, errors.New("an error of a hook")} {
		client := newClusterClient(t, unusedAddress(t), new(redis.ClusterOptions))
		client.AddHook(failCommand("ping", cause))
		if _, err := inspectClient(t, client); !errors.Is(err, cause) || errors.Is(err, ErrUnsuitable) {
			t.Errorf("got %v; want %q without ErrUnsuitable", err, cause)
		}
	}
}

func TestInspect_tells_a_rejection_of_INFO_from_an_outage(t *testing.T) {
	t.Parallel()
	for reply, want := range map[replyError]error{"ERR this service has disabled INFO": nil, errLoading: ErrUnavailable} {
		client := newClient(t, newServer(t))
		client.AddHook(failCommand("info", reply))
		if _, err := inspectClient(t, client); !errors.Is(err, want) {
			t.Errorf("%s: got %v; want %v", reply, err, want)
		}
	}
}
