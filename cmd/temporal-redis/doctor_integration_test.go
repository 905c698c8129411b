//go:build integration

package main

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestDoctor_finds_problems_of_a_server(t *testing.T) {
	t.Parallel()
	persistent := redistest.WithPersistence()
	sound := redistest.Start(t, persistent, redistest.WithPassword("C4n4ry"), redistest.WithConfig("maxmemory", "100mb"))
	encrypted := redistest.Start(t, persistent, redistest.WithTLS())
	files := encrypted.Certificates()
	user := redistest.WithUser("worker", "on", ">C4n4ry", "~temporal-redis:*", "&*", "+@all", "-zadd", "-exec", "-client|setname")
	limited := redistest.Start(t, persistent, user)
	port := strconv.Itoa(sound.Port())
	at := func(opts ...redistest.Option) string { return redistest.Start(t, opts...).URL() }
	otherDatabase := strings.TrimSuffix(sound.URL(), "0") + "1"
	for name, test := range map[string]struct {
		env   map[string]string
		check string
		how   status
		text  string
	}{
		"a good server": {
			env:   map[string]string{"REDIS_URL": sound.URL()},
			check: "configs memory", how: statusOK, text: "of 100 MB",
		},
		"no memory limit": {
			env:   map[string]string{"REDIS_URL": encrypted.URL(), "REDIS_TLS_CA": files.CAFile},
			check: "configs memory", how: statusWarn, text: "REDIS_MAX_MEMORY",
		},
		"a stand-in for the memory limit": {
			env:   map[string]string{"REDIS_URL": at(persistent), "REDIS_MAX_MEMORY": "2gb"},
			check: "configs memory", how: statusOK, text: "of 2048 MB",
		},
		"a stand-in without its unit": {
			env:   map[string]string{"REDIS_URL": sound.URL(), "REDIS_MAX_MEMORY": "512"},
			check: "configs options", how: statusFail, text: "like 2 << 30 or 2gb",
		},
		"a server certificate that expires in a day": {
			env:   map[string]string{"REDIS_URL": encrypted.URL(), "REDIS_TLS_CA": files.CAFile},
			check: "configs tls", how: statusWarn, text: "certificate expires at",
		},
		"a client certificate that expires in a day": {
			env: map[string]string{
				"REDIS_URL": encrypted.URL(), "REDIS_TLS_CA": files.CAFile, "REDIS_TLS_CERT": files.ClientCertFile, "REDIS_TLS_KEY": files.ClientKeyFile,
			},
			check: "configs certificate", how: statusWarn, text: "; renew it",
		},
		"another password": {
			env:   map[string]string{"REDIS_URL": sound.URL(), "REDIS_PASSWORD": "C4n4ry2"},
			check: "configs server", how: statusFail, text: "redis denied access; check username, password",
		},
		"missing commands": {
			env:   map[string]string{"REDIS_URL": limited.URLFor("worker", "C4n4ry")},
			check: "configs commands", how: statusFail, text: "grant +client|setname +exec +zadd (",
		},
		"keys without permission": {
			env:   map[string]string{"REDIS_URL": limited.URLFor("worker", "C4n4ry"), "REDIS_NAMESPACE": "other"},
			check: "configs commands", how: statusFail, text: "denied access to the key other:",
		},
		"a renamed command": {
			env:   map[string]string{"REDIS_URL": at(persistent, redistest.WithConfig("rename-command", "EVAL", "ev-x1"))},
			check: "configs commands", how: statusFail, text: "or Redis does not have them; grant +eval",
		},
		"no PSUBSCRIBE": {
			env:   map[string]string{"REDIS_URL": at(persistent, redistest.WithConfig("rename-command", "PSUBSCRIBE", ""))},
			check: "configs patterns", how: statusWarn, text: "poll every 2 s",
		},
		"allkeys-lru": {
			env:   map[string]string{"REDIS_URL": at(persistent, redistest.WithConfig("maxmemory-policy", "allkeys-lru"))},
			check: "configs eviction", how: statusWarn, text: "set noeviction",
		},
		"no persistence": {
			env:   map[string]string{"REDIS_URL": at()},
			check: "configs persistence", how: statusWarn, text: "set appendonly yes",
		},
		"a replica": {
			env:   map[string]string{"REDIS_URL": at(redistest.WithConfig("replicaof", "127.0.0.1", port))},
			check: "configs server", how: statusFail, text: "is a replica and rejects writes",
		},
		"a full server": {
			env:   map[string]string{"REDIS_URL": at(persistent, redistest.WithConfig("maxmemory", "500kb"))},
			check: "configs writes", how: statusFail, text: "raise maxmemory",
		},
		"plain to TLS": {
			env:   map[string]string{"REDIS_URL": "redis://" + encrypted.Addr()},
			check: "configs server", how: statusFail, text: "use rediss://",
		},
		"one master twice": {
			env:   map[string]string{"REDIS_URL": sound.URL(), "REDIS_LOCK_URLS": sound.URL() + "," + at(persistent) + "," + otherDatabase},
			check: "lock-3 independence", how: statusFail, text: "the same server as lock-1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, found := runDoctor(t, test.env)
			wantFinding(t, found, test.check, test.how, test.text)
			if (code == exitFailed) != (test.how == statusFail) {
				t.Errorf("got exit code %d; want %d exactly if a check fails", code, exitFailed)
			}
			for check, f := range found {
				if test.how == statusOK && f.Status == statusWarn && f.Check != "latency" {
					t.Errorf("%s: got %+v; want no warning", check, f)
				}
			}
		})
	}
}

func TestDoctor_tries_each_feature_and_leaves_nothing(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, documentedUser(t, "worker"))
	_, found := runDoctor(t, map[string]string{"REDIS_URL": server.URLFor("worker", "SECRET")})
	for _, check := range []string{"commands", "config", "lock", "permit", "hold", "event", "patterns"} {
		wantFinding(t, found, "configs "+check, statusOK, "")
	}
	wantNoKeysOfDoctor(t, server)
}

// The user may call every command, but not on the keys of one family. Only real work shows that.
func TestDoctor_finds_missing_key_permissions_by_trying_each_feature(t *testing.T) {
	t.Parallel()
	patterns := map[string][]string{
		"config": {"~*:config:*", "~*:index:*"}, "lock": {"~*:lock*", "~*:fence:*", "~*:limit*", "~*:hold:*"}, "event": {"~*:events:*", "~*:active"},
	}
	for denied := range patterns {
		t.Run(denied, func(t *testing.T) {
			t.Parallel()
			rules := []string{"on", ">C4n4ry", "&*", "+@all", "~*@health*"}
			for family, allowed := range patterns {
				if family != denied {
					rules = append(rules, allowed...)
				}
			}
			server := redistest.Start(t, redistest.WithUser("worker", rules...))
			code, found := runDoctor(t, map[string]string{"REDIS_URL": server.URLFor("worker", "C4n4ry")})
			wantFinding(t, found, "configs "+denied, statusFail, "NOPERM")
			if code != exitFailed {
				t.Errorf("got exit code %d; want %d", code, exitFailed)
			}
			wantNoKeysOfDoctor(t, server)
		})
	}
}

// wantNoKeysOfDoctor fails if a server has another key than that of the health monitors.
func wantNoKeysOfDoctor(t *testing.T, server *redistest.Server) {
	t.Helper()
	left, err := server.ControlClient(t).Keys(t.Context(), "*").Result()
	left = slices.DeleteFunc(left, func(key string) bool { return strings.HasSuffix(key, ":@health:{0}") })
	if err != nil || len(left) > 0 {
		t.Errorf("got the keys %q, %v; want none", left, err)
	}
}

func TestDoctor_reports_when_restarted_lock_masters_grant_locks(t *testing.T) {
	t.Parallel()
	urls := []string{redistest.Start(t).URL(), redistest.Start(t).URL(), redistest.Start(t).URL()}
	_, found := runDoctor(t, map[string]string{"REDIS_URL": urls[0], "REDIS_LOCK_URLS": strings.Join(urls, ",")})
	for _, master := range []string{"lock-1", "lock-2", "lock-3"} {
		wantFinding(t, found, master+" restart", statusWarn, "restarted; grants locks in ")
		wantFinding(t, found, master+" restart", statusWarn, "activities wait for their locks")
	}
}

func TestDoctor_checks_every_master(t *testing.T) {
	t.Parallel()
	for deployment, test := range map[string]struct {
		url     string
		masters int
		says    string
	}{
		"Sentinel": {redistest.StartSentinel(t, redistest.WithPassword("C4n4ry")).URL(), 1, "(sentinel, master)"},
		"Cluster":  {redistest.SharedCluster(t).URL(), 3, "(cluster, master, cluster state ok)"},
	} {
		code, found := runDoctor(t, map[string]string{"REDIS_URL": test.url})
		servers, commands := 0, 0
		for check, f := range found {
			if strings.HasSuffix(check, " server") && strings.Contains(f.Text, test.says) {
				servers++
			}
			if strings.HasSuffix(check, " commands") && f.Status == statusOK {
				commands++
			}
		}
		if servers != test.masters || commands != test.masters || code != 0 {
			t.Errorf("%s: got exit code %d and %+v; want 0, and %d masters that pass", deployment, code, found, test.masters)
		}
	}
}

// While slots of a Cluster move, the client sends ASKING.
func TestDoctor_checks_what_only_a_Cluster_needs(t *testing.T) {
	t.Parallel()
	cluster := redistest.SharedCluster(t)
	for _, node := range cluster.Nodes() {
		if err := node.ControlClient(t).Do(t.Context(), "acl", "setuser", "short", "on", ">C4n4ry", "~*", "&*", "+@all", "-asking").Err(); err != nil {
			t.Fatal(err)
		}
	}
	code, found := runDoctor(t, map[string]string{"REDIS_URL": cluster.URL(), "REDIS_USERNAME": "short", "REDIS_PASSWORD": "C4n4ry"})
	checked := 0
	for check, f := range found {
		if !strings.HasSuffix(check, " commands") {
			continue
		}
		checked++
		if f.Status != statusFail || !strings.Contains(f.Text, "grant +asking (") {
			t.Errorf("got %+v; want a failure that names +asking", f)
		}
	}
	if code != exitFailed || checked == 0 {
		t.Errorf("got exit code %d and %d checks of commands; want %d and at least one", code, checked, exitFailed)
	}
}
