//go:build integration

package main

import (
	"context"
	"log/slog"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// documentedUser returns the ACL rules of a user from docs/acl.md.
func documentedUser(t *testing.T, user string) redistest.Option {
	t.Helper()
	page, err := redistest.ReadACL("../../docs/acl.md")
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^    (user ` + user + ` .*)$`).FindSubmatch(page)
	if line == nil {
		t.Fatalf("docs/acl.md has no user %s", user)
	}
	return redistest.WithACLFile(string(line[1]))
}

// hasNewRedislock reports whether the test is built with bsm/redislock 0.10 or newer, as in `make versions`.
func hasNewRedislock() bool {
	_, has := reflect.TypeFor[*redislock.Client]().MethodByName("ObtainMulti")
	return has
}

func TestDoctor_passes_lock_masters_with_the_documented_user_and_with_that_of_earlier_releases(t *testing.T) {
	t.Parallel()
	master := redistest.Start(t, documentedUser(t, "locks"))
	env := map[string]string{"REDIS_URL": redistest.Start(t).URL(), "REDIS_LOCK_URLS": master.URLFor("locks", "SECRET")}
	_, found := runDoctor(t, env)
	wantFinding(t, found, "locks lock", statusOK, "")
	if got := found["lock-1 commands"]; got.Status != statusOK || strings.Contains(got.Text, "grant") {
		t.Errorf("got %+v; want nothing to grant", got)
	}

	if err := master.ControlClient(t).Do(t.Context(), "acl", "setuser", "locks", "-mget", "-mset", "-msetnx").Err(); err != nil {
		t.Fatal(err)
	}
	_, found = runDoctor(t, env)
	if hasNewRedislock() {
		wantFinding(t, found, "locks lock", statusFail, "MGET, MSET, MSETNX")
	} else {
		wantFinding(t, found, "locks lock", statusOK, "")
		wantFinding(t, found, "lock-1 commands", statusOK, "to 0.10, grant +mget +mset +msetnx")
	}
	wantNoKeysOfDoctor(t, master)
}

func TestDoctor_names_the_commands_that_are_taken_from_the_shipped_user(t *testing.T) {
	t.Parallel()
	users, err := redistest.ReadACL("../../deploy/redis/users.acl")
	must(t, err)
	shipped := regexp.MustCompile(`user worker .*`).FindString(string(users))
	const noCleanup = "workers cannot clean up status events when Redis gets full; grant "
	for taken, want := range map[string]finding{
		"":                      {Status: statusOK, Text: "may call all commands"},
		"-copy":                 {Status: statusOK, Text: "may call all commands"},
		"-hkeys -llen -lindex":  {Status: statusWarn, Text: "so " + noCleanup + "+hkeys +lindex +llen ("},
		"-llen -client|setname": {Status: statusWarn, Text: "cannot count waiters, and " + noCleanup + "+client|setname +llen ("},
		"-llen -zadd":           {Status: statusFail, Text: "grant +llen +zadd ("},
	} {
		t.Run("worker"+taken, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, redistest.WithACLFile(strings.TrimSpace(shipped+" "+taken)))
			_, found := runDoctor(t, map[string]string{"REDIS_URL": server.URLFor("worker", "SECRET")})
			wantFinding(t, found, "configs commands", want.Status, want.Text)
		})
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
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	server := redistest.Start(t, redistest.WithPersistence(), documentedUser(t, "worker"))
	control := server.ControlClient(t)
	env := map[string]string{"REDIS_URL": server.URLFor("worker", "SECRET")}
	temporal, err := devserver.Start(ctx, map[string]string{"frontend.WorkerHeartbeatsEnabled": "true", "frontend.ListWorkersEnabled": "true"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(temporal.Stop)

	plugin, err := worker.NewPlugin(worker.Options{
		Environment: clitest.LookupIn(env), TemporalNamespace: "default",
		Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	quiet := sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler))
	dial := func(plugins ...client.Plugin) client.Client {
		c, err := client.Dial(client.Options{
			HostPort: temporal.Addr(), Logger: quiet, Plugins: plugins, Identity: "with " + strconv.Itoa(len(plugins)),
			ConnectionOptions:       devserver.Connection(),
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

	wantOnlyCommandsThatDoctorChecks(t, server)

	doctorArgs := []string{"--temporal", temporal.Addr(), "--task-queue", "notes"}
	awaitWorkers(ctx, t, env, doctorArgs, statusOK, "all 1 have the plugin")
	withoutPlugin := sdkworker.New(dial(), "notes", sdkworker.Options{})
	withoutPlugin.RegisterWorkflow(critical)
	if err := withoutPlugin.Start(); err != nil {
		t.Fatal(err)
	}
	awaitWorkers(ctx, t, env, doctorArgs, statusWarn, "1 of 2 have the plugin; add it to the clients of with 0")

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
	hub, err := plugin.Subscriber(ctx)
	must(t, err)
	events, err := hub.Subscribe(ctx, "note-1")
	must(t, err)
	store, err := plugin.Store(ctx)
	must(t, err)
	refs, err := store.Set(ctx, redisstate.Entry{ID: "note-1/text", Workflow: "note-1", Value: note{"hello"}})
	must(t, err)
	run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: "note-1", TaskQueue: "notes"}, critical, refs[0])
	must(t, err)
	must(t, run.Get(ctx, nil))
	for event := range events.Events() {
		if event.EndsWorkflow() {
			events.Close()
		}
	}
	_, err = store.Delete(ctx, redisstate.ID("note-1/text"))
	must(t, err)

	redis, options, err := plugin.Redis(ctx)
	must(t, err)
	states, err := redisstate.NewCache(redis, redisstate.CacheOptions[note]{
		Kind: "note", Load: func(context.Context, string) (note, error) { return note{"loaded"}, nil },
	}, options)
	must(t, err)
	_, err = states.Get(ctx, "1")
	must(t, err)
	must(t, states.Change(ctx, []string{"1"}, func(context.Context) (map[string]note, error) { return map[string]note{"1": {"changed"}}, nil }))
	must(t, states.Close())

	sessions, err := plugin.Sessions(ctx)
	must(t, err)
	session, err := sessions.Open("note-1")
	must(t, err)
	must(t, session.Set(ctx, "amount", 12))
	_, err = session.Get(ctx, "amount")
	must(t, err)
	counters, err := plugin.Counters(ctx)
	must(t, err)
	_, err = counters.Incr(ctx, "notes", 1)
	must(t, err)
}

// wantOnlyCommandsThatDoctorChecks compares the commands that a server has got with the list of doctor.
func wantOnlyCommandsThatDoctorChecks(t *testing.T, server *redistest.Server) {
	t.Helper()
	used, err := server.ControlClient(t).InfoMap(t.Context(), "commandstats").Result()
	if err != nil {
		t.Fatal(err)
	}
	known := commandsThatDoctorChecks(t)
	if hasNewRedislock() {
		known = append(known, "mset", "msetnx")
	}
	// The client sends these at the start, other checks try them, or the test itself uses them.
	// Naming a connection is optional for a blocking wait, and so is asking for its database.
	known = append(known, "hello", "ping", "info", "publish", "subscribe", "unsubscribe", "client|setname", "client|setinfo", "client|info", "command|info",
		"config|get", "acl|log")
	for name := range used["Commandstats"] {
		name = strings.TrimPrefix(name, "cmdstat_")
		if !slices.Contains(known, name) {
			t.Errorf("doctor does not test %s, which the plugin uses", name)
		}
	}
}

// commandsThatDoctorChecks returns the commands that doctor asks to grant to a user who has almost none.
func commandsThatDoctorChecks(t *testing.T) (commands []string) {
	t.Helper()
	server := redistest.Start(t, redistest.WithACLFile("user bare on >SECRET ~* &* -@all +ping +info"))
	_, found := runDoctor(t, map[string]string{"REDIS_URL": server.URLFor("bare", "SECRET")})
	for word := range strings.FieldsSeq(found["configs commands"].Text) {
		if command, isGrant := strings.CutPrefix(word, "+"); isGrant {
			commands = append(commands, command)
		}
	}
	return commands
}

// awaitWorkers runs doctor until its finding about the workers has a status and a text, and checks that nothing fails.
func awaitWorkers(ctx context.Context, t *testing.T, env map[string]string, args []string, how status, text string) {
	t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		code, found := runDoctor(t, env, args...)
		workers := found["temporal workers"]
		if workers.Status == how && strings.Contains(workers.Text, text) {
			wantFinding(t, found, "configs commands", statusOK, "")
			if code != exitOK {
				t.Errorf("got exit code %d and %+v; want 0", code, found)
			}
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("got %+v; want %s", found, text)
		}
	}
}
