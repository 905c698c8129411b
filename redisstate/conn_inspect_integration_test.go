//go:build integration

package redisstate_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

func topics(report redisstate.Report) string {
	var names []string
	for _, f := range report.Findings {
		names = append(names, string(f.Topic))
	}
	return strings.Join(names, " ")
}

func TestInspect_reports_settings_that_an_operator_should_change(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		opts    []redistest.Option
		user    string
		topics  string
		message []string
	}{
		"recommended settings": {[]redistest.Option{redistest.WithPersistence(), redistest.WithPassword("C4n4ry")}, "", "", nil},
		"volatile eviction policy": {
			[]redistest.Option{redistest.WithPersistence(), redistest.WithConfig("maxmemory-policy", "volatile-ttl")},
			"", "eviction", []string{"maxmemory-policy is volatile-ttl", "volatile policies too", "no maxmemory is set"},
		},
		"a renamed command": {
			[]redistest.Option{redistest.WithPersistence(), redistest.WithConfig("rename-command", "EVAL", "ev-x1")}, "", "commands",
			[]string{"does not have EVAL under that name"},
		},
		"user without INFO": {
			[]redistest.Option{redistest.WithUser("app", "on", ">C4n4ry", "~*", "+@all", "-@dangerous")},
			"app", "unknown", []string{"may not call INFO", "+info"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, test.opts...)
			url := server.URL()
			if test.user != "" {
				url = server.URLFor(test.user, "C4n4ry")
			}
			conn, log := newConn(t, redisstate.Options{URL: url})
			report, err := conn.Inspect(t.Context())
			if err != nil || topics(report) != test.topics {
				t.Fatalf("got the findings %q, %v; want %q", topics(report), err, test.topics)
			}
			if node := report.Nodes[0]; test.user == "" &&
				(!strings.HasPrefix(node.Version, "7.") && !strings.HasPrefix(node.Version, "8.") || node.Role != "master") {
				t.Errorf("got %+v; want a master of version 7 or 8", node)
			}
			text := log.String()
			for _, message := range append(test.message, "op=inspect", "reason=") {
				if test.topics != "" && strings.Count(text, message) != 1 {
					t.Errorf("got %q %d times in the log %s; want once", message, strings.Count(text, message), text)
				}
			}
			wantWarnings := 1
			if test.topics == "" || test.topics == "unknown" {
				wantWarnings = 0
			}
			if got := strings.Count(text, "level=WARN"); got != wantWarnings || strings.Contains(text, "C4n4ry") {
				t.Errorf("got %d warnings; want %d, and no secret: %s", got, wantWarnings, text)
			}
		})
	}
}

func TestInspect_refuses_unsuitable_servers_with_a_remedy(t *testing.T) {
	t.Parallel()
	plain := redistest.Start(t)
	group := redistest.StartSentinel(t, redistest.WithPassword("C4n4ry"))
	shards := redistest.StartCluster(t)
	primary, err := group.Primary(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var replica *redistest.Server
	for _, node := range group.Nodes() {
		if node != primary {
			replica = node
		}
	}
	for name, test := range map[string]struct {
		url     string
		want    error
		message string
	}{
		"a replica":                         {replica.URL(), redisstate.ErrUnsuitable, "redis+sentinel://"},
		"a sentinel":                        {group.Sentinels()[0].URL(), redisstate.ErrUnsuitable, "redis+sentinel://host:port/master"},
		"a node of a cluster":               {shards.Nodes()[0].URL(), redisstate.ErrUnsuitable, "redis+cluster://"},
		"a cluster URL of a single server":  {"redis+cluster://" + plain.Addr(), redisstate.ErrUnsuitable, "redis://"},
		"a sentinel URL of a single server": {"redis+sentinel://" + plain.Addr() + "/redistest", redisstate.ErrUnsuitable, "no sentinels"},
		"a master unknown to the sentinels": {otherMaster(group.URL()), redisstate.ErrUnavailable, "REDIS_SENTINEL_MASTER"},
	} {
		conn, _ := newConn(t, redisstate.Options{URL: test.url})
		_, err := conn.Inspect(t.Context())
		if !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.message) || strings.Contains(err.Error(), "C4n4ry") ||
			strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v; want %v with %s in one line", name, err, test.want, test.message)
		}
	}
	t.Run("a cluster that is down is suitable", func(t *testing.T) { checkClusterDown(t, shards) })
}

func otherMaster(url string) string { return strings.Replace(url, "/redistest/", "/other/", 1) }

func checkClusterDown(t *testing.T, shards *redistest.Cluster) {
	conn, _ := newConn(t, redisstate.Options{URL: shards.URL(), ReadTimeout: time.Second})
	if _, err := conn.Inspect(t.Context()); err != nil {
		t.Fatal(err)
	}
	master, replica, err := shards.Owner(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	replica.Kill()
	master.Kill()
	deadline := time.Now().Add(30 * time.Second)
	for {
		_, err := conn.Inspect(t.Context())
		if err != nil && !errors.Is(err, redisstate.ErrUnavailable) {
			t.Fatalf("got %v; want ErrUnavailable", err)
		}
		if err != nil && strings.Contains(err.Error(), "start Redis there") {
			t.Fatalf("got %v; want advice for a node of a Cluster", err)
		}
		if err != nil && strings.Contains(err.Error(), "cluster's state is fail") {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("got %v; want the state of the cluster within 30s", err)
		}
	}
}
