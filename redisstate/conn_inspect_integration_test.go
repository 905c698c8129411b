//go:build integration

package redisstate_test

import (
	"errors"
	"fmt"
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
	const password = "C4n4ry"
	for name, test := range map[string]struct {
		server   []redistest.Option
		user     string
		topics   string
		warnings int
		logged   []string // once each
	}{
		"recommended settings": {
			server: []redistest.Option{redistest.WithPersistence(), redistest.WithPassword(password)},
		},
		"volatile eviction policy": {
			server:   []redistest.Option{redistest.WithPersistence(), redistest.WithConfig("maxmemory-policy", "volatile-ttl")},
			topics:   "eviction",
			warnings: 1,
			logged:   []string{"op=inspect", "reason=", "maxmemory-policy is volatile-ttl", "volatile policies too", "no maxmemory is set"},
		},
		"a renamed command": {
			server:   []redistest.Option{redistest.WithPersistence(), redistest.WithConfig("rename-command", "EVAL", "ev-x1")},
			topics:   "commands",
			warnings: 1,
			logged:   []string{"op=inspect", "reason=", "does not have EVAL under that name"},
		},
		"user without INFO": {
			server: []redistest.Option{redistest.WithUser("app", "on", ">"+password, "~*", "+@all", "-@dangerous")},
			user:   "app",
			topics: "unknown",
			logged: []string{"op=inspect", "reason=", "may not call INFO", "+info"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, test.server...)
			url := server.URL()
			if test.user != "" {
				url = server.URLFor(test.user, password)
			}
			conn, log := newConn(t, redisstate.Options{URL: url})

			report, err := conn.Inspect(t.Context())
			if err != nil || topics(report) != test.topics {
				t.Fatalf("got the findings %q, %v; want %q", topics(report), err, test.topics)
			}
			if test.user == "" {
				wantMasterOfKnownVersion(t, report.Nodes[0])
			}

			text := log.String()
			for _, message := range test.logged {
				if n := strings.Count(text, message); n != 1 {
					t.Errorf("got %q %d times in the log %s; want once", message, n, text)
				}
			}
			if got := strings.Count(text, "level=WARN"); got != test.warnings || strings.Contains(text, password) {
				t.Errorf("got %d warnings; want %d, and no secret: %s", got, test.warnings, text)
			}
		})
	}
}

func wantMasterOfKnownVersion(t *testing.T, node redisstate.NodeReport) {
	t.Helper()
	knownVersion := strings.HasPrefix(node.Version, "7.") || strings.HasPrefix(node.Version, "8.")
	if !knownVersion || node.Role != "master" {
		t.Errorf("got %+v; want a master of version 7 or 8", node)
	}
}

func TestInspect_rejects_unsuitable_servers_with_a_remedy(t *testing.T) {
	t.Parallel()
	plain := redistest.Start(t)
	group := redistest.StartSentinel(t, redistest.WithPassword("C4n4ry"))
	shards := redistest.StartCluster(t)
	primary, err := group.Primary(t.Context())
	must(t, err)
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
		"a sentinel URL of a single server": {"redis+sentinel://" + plain.Addr() + "/redistest", redisstate.ErrUnsuitable, "not sentinels"},
		"a master unknown to the sentinels": {otherMaster(group.URL()), redisstate.ErrUnavailable, "REDIS_SENTINEL_MASTER"},
	} {
		conn, _ := newConn(t, redisstate.Options{URL: test.url})
		_, err := conn.Inspect(t.Context())
		wantRemedy(t, err, test.want, test.message)
		if text := fmt.Sprint(err); strings.Contains(text, "C4n4ry") || strings.Contains(text, "\n") {
			t.Errorf("%s: got %q; want one line without the password", name, text)
		}
	}
	t.Run("a cluster that is down is suitable", func(t *testing.T) { checkClusterDown(t, shards) })
}

func otherMaster(url string) string { return strings.Replace(url, "/redistest/", "/other/", 1) }

func checkClusterDown(t *testing.T, shards *redistest.Cluster) {
	conn, _ := newConn(t, redisstate.Options{URL: shards.URL()})
	if _, err := conn.Inspect(t.Context()); err != nil {
		t.Fatal(err)
	}
	master, replica, err := shards.Owner(t.Context(), 0)
	must(t, err)
	replica.Kill()
	master.Kill()
	deadline := time.Now().Add(30 * time.Second)
	for {
		_, err := conn.Inspect(t.Context())
		if err != nil && !errors.Is(err, redisstate.ErrUnavailable) {
			t.Fatalf("got %v; want ErrUnavailable", err)
		}
		if strings.Contains(fmt.Sprint(err), "start Redis there") {
			t.Fatalf("got %v; want advice for a node of a Cluster", err)
		}
		if strings.Contains(fmt.Sprint(err), "cluster's state is fail") {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("got %v; want the state of the cluster within 30s", err)
		}
	}
}
