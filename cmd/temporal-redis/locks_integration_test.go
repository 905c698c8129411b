//go:build integration

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
)

// lockMasters are servers for locks, and the environment of a command that uses them.
type lockMasters struct {
	servers []*redistest.Server
	env     map[string]string
}

func startLockMasters(t *testing.T, number int) lockMasters {
	t.Helper()
	var m lockMasters
	var urls []string
	for range number {
		server := redistest.Start(t)
		m.servers = append(m.servers, server)
		urls = append(urls, server.URL())
	}
	m.env = map[string]string{"REDIS_URL": urls[0]}
	if number > 1 { // the command needs no other variable
		m.env = map[string]string{"REDIS_LOCK_URLS": strings.Join(urls, ",")}
	}
	return m
}

// open returns the Manager of a new process, which ignores that the masters have just started.
func (m lockMasters) open(t *testing.T) *locking.Manager {
	t.Helper()
	var clients []redis.UniversalClient
	for _, server := range m.servers {
		clients = append(clients, server.Client(t))
	}
	manager, err := locking.NewQuorum(clients, locking.Options{
		Namespace: keys.NamespaceFor("default"), Holder: "worker-1", Quarantine: -1,
		Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = manager.Close(context.Background()) })
	return manager
}

// awaitLockLines runs `locks --json` until its output has the wanted state.
func (m lockMasters) awaitLockLines(t *testing.T, wanted func([]lockLine) bool) []lockLine {
	t.Helper()
	giveUp := time.Now().Add(30 * time.Second)
	for {
		code, out, errs := runCLI(t, m.env, "locks", "--json")
		var lines []lockLine
		if err := json.Unmarshal([]byte(out), &lines); err != nil || code != 0 || time.Now().After(giveUp) {
			t.Fatalf("got exit code %d, output %q, errors %q", code, out, errs)
		}
		if wanted(lines) {
			return lines
		}
	}
}

func TestLocks_lists_a_lock_with_its_holder_and_waiters(t *testing.T) {
	t.Parallel()
	for name, number := range map[string]int{"one master": 1, "three masters": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const resource, waiters = "default/order\n17", 2
			masters := startLockMasters(t, number)
			lease, err := masters.open(t).Acquire(t.Context(), resource, locking.WithOwner(locking.Owner{Task: "pay\x1b", WorkflowID: "order-17"}))
			if err != nil {
				t.Fatal(err)
			}
			if err := lease.Renew(t.Context()); err != nil {
				t.Fatal(err)
			}
			masters.awaitLockLines(t, func(lines []lockLine) bool { return lines[0].Masters == number })
			other := masters.open(t)
			for range waiters {
				go func() { _, _ = other.Acquire(t.Context(), resource, locking.WithWait(time.Minute)) }() // Close waits for it
			}

			lines := masters.awaitLockLines(t, func(lines []lockLine) bool { return *lines[0].Waiters == waiters })
			got := lines[0]
			want := lockLine{
				Resource: resource, Holder: "worker-1", Task: "pay\x1b", WorkflowID: "order-17", Fence: lease.Fence(), Masters: number, Of: number,
				Age: got.Age, TTL: got.TTL, Waiters: got.Waiters,
			}
			if len(lines) != 1 || got != want || got.TTL <= 0 || got.TTL > 30_000 || got.Age < 0 || got.Age > 60_000 {
				t.Errorf("got %+v; want %+v", lines, want)
			}
			_, out, _ := runCLI(t, masters.env, "locks")
			row := regexp.MustCompile(`^RESOURCE .*\n"default/order\\n17" +- +"pay\\x1b" +order-17 +worker-1 .*\n`)
			if !row.MatchString(out) {
				t.Errorf("got output\n%swant %s", out, row)
			}
		})
	}
}

func TestLocks_shows_a_limit_in_one_row(t *testing.T) {
	t.Parallel()
	masters := startLockMasters(t, 1)
	if code, out, errs := runCLI(t, masters.env, "locks"); code != 0 || out != noLocks || errs != "" {
		t.Errorf("got exit code %d, output %q, errors %q; want %q", code, out, errs, noLocks)
	}
	manager := masters.open(t)
	for i := range 17 {
		owner := locking.Owner{Task: fmt.Sprint("ask-", i), WorkflowID: "chat"}
		if _, err := manager.Acquire(t.Context(), "model", locking.WithPlaces(20), locking.WithOwner(owner)); err != nil {
			t.Fatal(err)
		}
	}
	_, out, _ := runCLI(t, masters.env, "locks")
	if !regexp.MustCompile(`^RESOURCE .*\nmodel +17 of 20 +ask-0 +chat .*\n$`).MatchString(out) {
		t.Errorf("got output\n%swant one row with 17 of 20 permits and the oldest holder", out)
	}
	lines := masters.awaitLockLines(t, func([]lockLine) bool { return true })
	if len(lines) != 17 || lines[16].Place < 17 || lines[16].Places != 20 {
		t.Errorf("got %+v; want 17 of 20 permits, in their order", lines)
	}
}

func TestLocks_shows_and_releases_the_hold_of_a_workflow(t *testing.T) {
	t.Parallel()
	masters := startLockMasters(t, 1)
	manager := masters.open(t)
	lease, err := manager.Acquire(t.Context(), "acme", locking.WithOwner(locking.Owner{WorkflowID: "order-17"}))
	if err == nil {
		holds := private.Of(manager)
		_, err = holds.Keep(t.Context(), lease, hold.Claim{Name: "acme", ID: "1"}, hold.Run{RunID: "the run"})
	}
	if err != nil {
		t.Fatal(err)
	}
	if lines := masters.awaitLockLines(t, func([]lockLine) bool { return true }); len(lines) != 1 || lines[0].RunID != "the run" {
		t.Errorf("got %+v; want the workflow's run", lines)
	}
	_, out, _ := runCLI(t, masters.env, "locks", "release", "acme", "--yes")
	if want := regexp.MustCompile(`(?s)\nacme +- +- +order-17 +workflow +\S+ +- .*LeaseLost.*\nreleased acme\n$`); !want.MatchString(out) {
		t.Errorf("got output\n%swant %s", out, want)
	}
	if _, out, _ := runCLI(t, masters.env, "locks"); out != noLocks {
		t.Errorf("got output\n%swant no locks", out)
	}
}

func TestLocks_marks_the_holds_of_closed_workflows(t *testing.T) {
	t.Parallel()
	address, stop, err := devserver.Shared(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	temporal, err := cli.NewTemporalClient(t.Context(), client.Options{HostPort: address})
	if err != nil {
		t.Fatal(err)
	}
	masters := startLockMasters(t, 1)
	manager := masters.open(t)
	holds := private.Of(manager)
	// holdAs gives a new workflow a hold. Its events have another id than Temporal.
	holdAs := func(shownID, name string, isClosed bool, options ...locking.Option) {
		t.Helper()
		run, err := temporal.ExecuteWorkflow(t.Context(), client.StartWorkflowOptions{TaskQueue: t.Name()}, "order")
		if err == nil && isClosed {
			err = temporal.TerminateWorkflow(t.Context(), run.GetID(), "", "")
		}
		lease, errOfLease := manager.Acquire(t.Context(), name, append(options, locking.WithOwner(locking.Owner{WorkflowID: shownID}))...)
		if err = errors.Join(err, errOfLease); err == nil {
			by := hold.Run{Namespace: "default", WorkflowID: run.GetID(), RunID: run.GetRunID()}
			_, err = holds.Keep(t.Context(), lease, hold.Claim{Name: name, ID: shownID}, by)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	holdAs("order-1", "acme", true)
	holdAs("order-2", "other", false)
	holdAs("import-1", "imports", false, locking.WithPlaces(2))
	holdAs("import-2", "imports", true, locking.WithPlaces(2))

	_, out, errs := runCLI(t, masters.env, "locks", "--temporal", address)
	want := regexp.MustCompile(`\nacme .* closed-workflow .*\nother .* workflow .*\nimports .*\n` +
		`order-1 has closed.*locks release acme\nimport-2 has closed.*locks release imports --permit [12]\n$`)
	if !want.MatchString(out) || errs != "" {
		t.Errorf("got output\n%sand errors %q; want %s", out, errs, want)
	}
	if _, out, _ := runCLI(t, masters.env, "locks", "--json", "--temporal", address); strings.Count(out, `"closed"`) != 2 {
		t.Errorf("got %s; want two closed holders", out)
	}

	notTemporal := masters.servers[0].Addr()
	if code, out, errs := runCLI(t, masters.env, "locks", "--temporal", notTemporal); code != 0 || !strings.Contains(out, "acme") ||
		!strings.Contains(errs, "cannot check all holders in Temporal") {
		t.Errorf("without Temporal: got exit code %d, output %q, errors %q; want the list, and a warning", code, out, errs)
	}
}

const noLocks = "no locks are held in the namespace temporal-redis:default\n"

func TestLocks_names_masters_in_quarantine(t *testing.T) {
	t.Parallel()
	masters := startLockMasters(t, 3)
	notes := `(lock master [123] restarted; grants locks in \d+ s\n){3}$`
	if _, out, _ := runCLI(t, masters.env, "locks"); !regexp.MustCompile("^" + noLocks + notes).MatchString(out) {
		t.Errorf("got output\n%swant a line for each master", out)
	}
	if _, out, errs := runCLI(t, masters.env, "locks", "--json"); out != "[]\n" || !regexp.MustCompile(notes).MatchString(errs) {
		t.Errorf("with --json: got output %q, errors %q; want an empty array, and the lines as errors", out, errs)
	}
}

func TestLocks_takes_the_namespace_from_the_variables_of_Temporal(t *testing.T) {
	t.Parallel()
	env := startLockMasters(t, 1).env
	env["TEMPORAL_NAMESPACE"], env["TEMPORAL_CONFIG_FILE"] = "shop", clitest.ConfigFile(t, "")
	for _, command := range []string{"locks", "locks release acme"} {
		_, out, errs := runCLI(t, env, strings.Fields(command+" --temporal env")...)
		if !strings.Contains(out+errs, "in the namespace temporal-redis:shop") {
			t.Errorf("%s: got output %q, errors %q; want the namespace of shop", command, out, errs)
		}
	}
}

func TestLocksRelease_explains_the_permits_of_a_task_queue(t *testing.T) {
	t.Parallel()
	masters := startLockMasters(t, 1)
	lease, err := masters.open(t).Acquire(t.Context(), "anthropic", locking.WithPlaces(1), locking.ForTaskQueue())
	must(t, err)
	code, _, errs := runCLI(t, masters.env, "locks", "release", "anthropic", "--permit", "1", "--yes")
	if code != 1 || !strings.Contains(errs, "anthropic is a task queue") {
		t.Errorf("got exit code %d, errors %q; want to read that it is a task queue", code, errs)
	}
	must(t, lease.Renew(t.Context()))
}
