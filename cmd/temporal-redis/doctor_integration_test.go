//go:build integration

package main

import (
	"context"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// documentedUser returns the ACL rules of a user from docs/acl.md.
func documentedUser(t *testing.T, user string) redistest.Option {
	t.Helper()
	page, err := os.ReadFile("../../docs/acl.md")
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^    (user ` + user + ` .*)$`).FindSubmatch(page)
	if line == nil {
		t.Fatalf("docs/acl.md has no user %s", user)
	}
	return redistest.WithACLFile(string(line[1]))
}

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
	for name, test := range map[string]struct {
		env   map[string]string
		check string
		how   status
		text  string
	}{
		"a good server": {map[string]string{"REDIS_URL": sound.URL()}, "configs memory", statusOK, "of 100 MB"},
		"good, with TLS": {
			map[string]string{"REDIS_URL": encrypted.URL(), "REDIS_TLS_CA": encrypted.Certificates().CAFile}, "configs tls", statusWarn, "certificate ends at",
		}, // in a day
		"a client certificate that ends in a day": {
			map[string]string{
				"REDIS_URL": encrypted.URL(), "REDIS_TLS_CA": files.CAFile, "REDIS_TLS_CERT": files.ClientCertFile, "REDIS_TLS_KEY": files.ClientKeyFile,
			},
			"configs certificate", statusWarn, "; renew it",
		},
		"another password": {
			map[string]string{"REDIS_URL": sound.URL(), "REDIS_PASSWORD": "C4n4ry2"}, "configs server", statusFail,
			"redis refused access; check username, password",
		},
		"missing commands": {
			map[string]string{"REDIS_URL": limited.URLFor("worker", "C4n4ry")}, "configs commands", statusFail, "grant +client|setname +exec +zadd (",
		},
		"keys without permission": {
			map[string]string{"REDIS_URL": limited.URLFor("worker", "C4n4ry"), "REDIS_NAMESPACE": "other"}, "configs commands", statusFail,
			"may not use the key other:",
		},
		"a renamed command": {
			map[string]string{"REDIS_URL": at(persistent, redistest.WithConfig("rename-command", "EVAL", "ev-x1"))}, "configs commands", statusFail,
			"or Redis does not have them; grant +eval",
		},
		"allkeys-lru": {
			map[string]string{
				"REDIS_URL": at(persistent, redistest.WithConfig("maxmemory-policy", "allkeys-lru")),
			}, "configs eviction", statusWarn, "set noeviction",
		},
		"no persistence": {map[string]string{"REDIS_URL": at()}, "configs persistence", statusWarn, "set appendonly yes"},
		"a replica": {
			map[string]string{"REDIS_URL": at(redistest.WithConfig("replicaof", "127.0.0.1", port))}, "configs server", statusFail,
			"is a replica and refuses writes",
		},
		"a full server": {
			map[string]string{"REDIS_URL": at(persistent, redistest.WithConfig("maxmemory", "500kb"))}, "configs writes", statusFail, "raise maxmemory",
		},
		"plain to TLS": {map[string]string{"REDIS_URL": "redis://" + encrypted.Addr()}, "configs server", statusFail, "use rediss://"},
		"one master twice": {
			map[string]string{
				"REDIS_URL": sound.URL(), "REDIS_LOCK_URLS": sound.URL() + "," + at(persistent) + "," + strings.TrimSuffix(sound.URL(), "0") + "1",
			}, "lock-3 independence", statusFail, "the same server as lock-1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, found := runDoctor(t, test.env)
			wantFinding(t, found, test.check, test.how, test.text)
			if (code == exitFailed) != (test.how == statusFail) {
				t.Errorf("got exit code %d", code)
			}
			for check, f := range found {
				if f.Status == statusWarn && name == "a good server" && f.Check != "latency" {
					t.Errorf("%s: %+v", check, f)
				}
			}
		})
	}
}

func TestDoctor_says_when_restarted_lock_masters_grant_locks(t *testing.T) {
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
			t.Errorf("%s: got exit code %d and %+v", deployment, code, found)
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
	_, found := runDoctor(t, map[string]string{"REDIS_URL": cluster.URL(), "REDIS_USERNAME": "short", "REDIS_PASSWORD": "C4n4ry"})
	for check, f := range found {
		if strings.HasSuffix(check, " commands") && (f.Status != statusFail || !strings.Contains(f.Text, "grant +asking (")) {
			t.Errorf("got %+v; want a failure that names +asking", f)
		}
	}
}

type note struct{ Text string }

func critical(ctx workflow.Context, ref redisstate.Ref) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
	ctx = interceptors.WithPolicy(interceptors.WithConfig(ctx, ref), interceptors.Critical)
	// Both need the same lock.
	one, other := workflow.ExecuteActivity(ctx, readNote), workflow.ExecuteActivity(ctx, readNote)
	if err := one.Get(ctx, nil); err != nil {
		return err
	}
	return other.Get(ctx, nil)
}

func readNote(ctx context.Context) (string, error) {
	config, err := activities.Config[note](ctx)
	return config.Text, err
}

// The user of docs/acl.md has all rights that a worker needs, and doctor tests all
// commands that the plugin uses.
func TestDocumentedUserHasTheRightsOfAWorker(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	server := redistest.Start(t, redistest.WithPersistence(), documentedUser(t, "worker"))
	control, env := server.ControlClient(t), map[string]string{"REDIS_URL": server.URLFor("worker", "SECRET")}
	temporal, err := devserver.Start(ctx, map[string]string{"frontend.WorkerHeartbeatsEnabled": "true", "frontend.ListWorkersEnabled": "true"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(temporal.Stop)

	plugin, err := worker.NewPlugin(worker.Options{
		Environment: func(name string) (string, bool) {
			value, ok := env[name]
			return value, ok
		},
		Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	quiet := sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler))
	dial := func(plugins ...client.Plugin) client.Client {
		c, err := client.Dial(client.Options{
			HostPort: temporal.Addr(), Logger: quiet, Plugins: plugins, Identity: "with " + strconv.Itoa(len(plugins)),
			WorkerHeartbeatInterval: time.Second, // short, since the server may miss the first heartbeat
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	c := dial(plugin)
	w := sdkworker.New(c, "notes", sdkworker.Options{})
	w.RegisterWorkflow(critical)
	w.RegisterActivity(readNote)
	if err := w.Start(); err != nil {
		t.Fatal(err)
	}
	useEveryFeature(ctx, t, plugin, c)

	used, err := control.InfoMap(ctx, "commandstats").Result()
	if err != nil {
		t.Fatal(err)
	}
	known := strings.Fields(lockCommands + " " + otherCommands)
	// The client sends these at the start, other checks try them, or the test itself uses them.
	// Naming a connection is optional for a blocking wait.
	known = append(known, "hello", "ping", "info", "publish", "subscribe", "unsubscribe", "client|setname", "client|setinfo", "command|info",
		"config|get", "acl|log")
	for name := range used["Commandstats"] {
		name = strings.TrimPrefix(name, "cmdstat_")
		if !slices.Contains(known, name) {
			t.Errorf("doctor does not test %s, which the plugin uses", name)
		}
	}

	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	poll := func(want string, how status) {
		t.Helper()
		for ; ; <-tick.C {
			code, found := runDoctor(t, env, "--temporal", temporal.Addr(), "--task-queue", "notes")
			f := found["temporal workers"]
			if f.Status == how && strings.Contains(f.Text, want) {
				wantFinding(t, found, "configs commands", statusOK, "")
				if code != 0 {
					t.Errorf("got exit code %d and %+v", code, found)
				}
				return
			}
			if ctx.Err() != nil {
				t.Fatalf("got %+v; want %s", found, want)
			}
		}
	}
	poll("all 1 have the plugin", statusOK)
	withoutPlugin := sdkworker.New(dial(), "notes", sdkworker.Options{})
	withoutPlugin.RegisterWorkflow(critical)
	if err := withoutPlugin.Start(); err != nil {
		t.Fatal(err)
	}
	poll("1 of 2 have the plugin; give it to the clients of with 0", statusWarn)
	withoutPlugin.Stop()
	w.Stop()
	if err := plugin.Close(ctx); err != nil {
		t.Error(err)
	}
	if denied, err := control.Do(ctx, "acl", "log").Slice(); err != nil || len(denied) > 0 {
		t.Errorf("got the refused commands %v, %v; want none", denied, err)
	}
}

// useEveryFeature uses the plugin for configs, locks and events in a workflow, a cached state,
// a session and a counter.
func useEveryFeature(ctx context.Context, t *testing.T, plugin *worker.Plugin, c client.Client) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	hub, err := plugin.Subscriber(ctx)
	must(err)
	events, err := hub.Subscribe(ctx, "note-1")
	must(err)
	store, err := plugin.Store(ctx)
	must(err)
	refs, err := store.Set(ctx, redisstate.Entry{ID: "note-1/text", Workflow: "note-1", Value: note{"hello"}})
	must(err)
	run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: "note-1", TaskQueue: "notes"}, critical, refs[0])
	must(err)
	must(run.Get(ctx, nil))
	for event := range events.Events() {
		if event.EndsWorkflow() {
			events.Close()
		}
	}
	_, err = store.Delete(ctx, redisstate.ID("note-1/text"))
	must(err)

	redis, options, err := plugin.Redis(ctx)
	must(err)
	states, err := redisstate.NewCache(redis, redisstate.CacheOptions[note]{
		Kind: "note", Load: func(context.Context, string) (note, error) { return note{"loaded"}, nil },
	}, options)
	must(err)
	_, err = states.Get(ctx, "1")
	must(err)
	must(states.Change(ctx, []string{"1"}, func(context.Context) (map[string]note, error) { return map[string]note{"1": {"changed"}}, nil }))
	must(states.Close())

	sessions, err := plugin.Sessions(ctx)
	must(err)
	session, err := sessions.Open("note-1")
	must(err)
	must(session.Set(ctx, "amount", 12))
	_, err = session.Get(ctx, "amount")
	must(err)
	counters, err := plugin.Counters(ctx)
	must(err)
	_, err = counters.Incr(ctx, "notes", 1)
	must(err)
}
