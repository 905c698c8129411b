//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// Workers of testdata/fleetworker are replaced one by one, and then again on the way back. Meanwhile workflows wait
// for every kind of lock and limit, and their events fill Redis, which has the ACL rule of the last release.
func TestRollingDeployUnderLoadAndBack(t *testing.T) {
	const workers, openWorkflows, workflowsPerStep, tenants = 12, 60, 20, 4
	const source = "./internal/e2e/testdata/fleetworker"
	tree := testinfra.ReleaseTree(t, testinfra.Releases[testinfra.LastRelease])
	copyInto(t, tree, source)
	before, now := buildProgram(t, tree, source), buildProgram(t, "../..", source)

	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	server := redistest.Start(t, redistest.WithUser("worker", workerRule(t, tree)), redistest.WithConfig("maxmemory", "16mb"))
	redisURL := server.URLFor("worker", "SECRET")
	provider := mockprovider.Serve(mockprovider.Account{Rules: mockprovider.Anthropic, Requests: 240, RequestWindow: time.Second, Tokens: 500_000})
	t.Cleanup(provider.Close)
	usage := &usageMonitor{t: t, running: map[string]int{}, peaks: map[string]int{}, used: map[[2]string]bool{}}
	monitor := httptest.NewServer(usage)
	t.Cleanup(monitor.Close)
	s := newSetup(t, redisURL)
	prompt := s.save(ctx, t, redisstate.Entry{ID: "prompt", Value: "Summarize this."})[0]

	startWorker := func(program string) (stop func()) {
		_, stop = startReady(t, upgradeCommand(t, redisURL, program, s.queue, monitor.URL, provider.Client().URL))
		return stop
	}
	var stops [workers]func()
	for i := range stops {
		stops[i] = startWorker(before)
	}

	var completed atomic.Int64
	var isOver atomic.Bool
	load, loadCtx := errgroup.WithContext(ctx)
	for i := range openWorkflows {
		load.Go(func() error {
			for !isOver.Load() {
				if err := runAndWatch(loadCtx, s, "Summarize", prompt, strconv.Itoa(i%tenants)); err != nil {
					return err
				}
				completed.Add(1)
			}
			return nil
		})
	}

	for _, phase := range []struct{ name, program string }{{"restart of " + testinfra.LastRelease, before}, {"upgrade", now}, {"way back", before}} {
		began, completedBefore := time.Now(), completed.Load()
		for i, stopOld := range stops {
			stops[i] = startWorker(phase.program)
			stopOld()
			goal := completed.Load() + workflowsPerStep
			testinfra.EventuallyContext(ctx, t, "workflows complete", func() bool { return completed.Load() >= goal || loadCtx.Err() != nil })
			must(t, context.Cause(loadCtx))
		}
		t.Logf("%s: %d workflows in %v; so far, %d of %d calls were rejected", phase.name, completed.Load()-completedBefore,
			time.Since(began).Round(time.Second), provider.Calls().Rejected(), len(provider.Calls()))
	}
	isOver.Store(true)
	must(t, load.Wait())

	usage.wantPeaks(map[string]int{"queue": 5, "tenant": 2, "hold": 1, "lock": 1})
	control := server.ControlClient(t)
	denied, err := control.ACLLog(ctx, 100).Result()
	must(t, err)
	for _, entry := range denied {
		t.Errorf("Redis has denied the %s %s", entry.Reason, entry.Object)
	}
	if rejected := control.InfoMap(ctx).Item("Errorstats", "errorstat_OOM"); rejected != "" {
		t.Errorf("Redis has rejected writes for lack of memory: %s", rejected)
	}
}

// workerRule returns the ACL rule for workers from the manual in a source tree.
func workerRule(t *testing.T, tree string) string {
	t.Helper()
	page, err := redistest.ReadACL(filepath.Join(tree, "docs/acl.md"))
	must(t, err)
	rule := regexp.MustCompile(`user worker (on .*)`).FindSubmatch(page)
	if rule == nil {
		t.Fatal("docs/acl.md has no rule for workers")
	}
	return string(rule[1])
}

// runAndWatch runs a workflow, and waits until a subscriber has seen its end.
func runAndWatch(ctx context.Context, s *setup, workflow string, args ...any) error {
	hub, err := s.plugin.Subscriber(ctx)
	if err != nil {
		return err
	}
	id := newID()
	subscription, err := hub.Subscribe(ctx, id, notifier.FromStart(), notifier.WithStatusSource(nil))
	if err != nil {
		return err
	}
	defer subscription.Close()
	run, err := s.client.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: id, TaskQueue: s.queue}, workflow, args...)
	if err != nil {
		return err
	}
	if err := run.Get(ctx, nil); err != nil {
		return err
	}
	for event := range subscription.Events() {
		if event.EndsWorkflow() {
			return nil
		}
	}
	return fmt.Errorf("got no final event of %s: %w", id, subscription.Err())
}

// usageMonitor counts the concurrent users of resources, whose names are "kind" or "kind/name". It fails the test
// if a workflow uses a resource twice.
type usageMonitor struct {
	t *testing.T

	mu      sync.Mutex
	running map[string]int     // by resource
	peaks   map[string]int     // by kind
	used    map[[2]string]bool // by workflow and resource
}

func (m *usageMonitor) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	duration, err := time.ParseDuration(r.FormValue("duration"))
	if err != nil {
		m.t.Error(err)
	}
	m.enter(r.FormValue("workflow"), r.Form["resource"])
	<-time.After(duration)
	m.leave(r.Form["resource"])
}

func (m *usageMonitor) enter(workflowID string, resources []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, resource := range resources {
		use := [2]string{workflowID, resource}
		if m.used[use] {
			m.t.Errorf("%s uses %s again; want each activity to run once", workflowID, resource)
		}
		m.used[use] = true
		m.running[resource]++
		kind, _, _ := strings.Cut(resource, "/")
		m.peaks[kind] = max(m.peaks[kind], m.running[resource])
	}
}

func (m *usageMonitor) leave(resources []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, resource := range resources {
		m.running[resource]--
	}
}

func (m *usageMonitor) wantPeaks(want map[string]int) {
	m.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if !maps.Equal(m.peaks, want) {
		m.t.Errorf("got at most %v concurrent users; want %v", m.peaks, want)
	}
}
