//go:build integration

package e2e

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// tenantJob is the input of useEveryFeature. Text is in everything that the tenant stores.
type tenantJob struct {
	Tenant, Text string
	Generations  int // of unnamed children
	Waits        bool
	Attachment   []byte // makes the input a large payload
}

func useEveryFeature(ctx workflow.Context, job tenantJob) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(1))
	_ = temporalredis.RunLocked(ctx, job.Tenant+"/hold", func(ctx workflow.Context) error {
		ctx = temporalredis.WithLimit(temporalredis.WithLock(ctx, job.Tenant+"/lock"), job.Tenant+"/limit", 2)
		return workflow.ExecuteActivity(temporalredis.WithTask(ctx, job.Text), "act", job).Get(ctx, nil)
	})
	if job.Generations > 0 {
		child := tenantJob{Tenant: job.Tenant, Text: job.Text, Generations: job.Generations - 1}
		_ = workflow.ExecuteChildWorkflow(ctx, useEveryFeature, child).Get(ctx, nil)
	}
	if job.Waits {
		workflow.GetSignalChannel(ctx, "resume").Receive(ctx, nil)
	}
	return errors.New(job.Text)
}

func storeInActivity(ctx context.Context, job tenantJob) error {
	id := activity.GetInfo(ctx).WorkflowExecution.ID
	_, err := temporalredis.SaveConfigs(ctx,
		redisstate.Entry{ID: id + "/letter", Value: job.Text}, redisstate.Entry{ID: id + "/letter", Value: job.Text + " again"},
		redisstate.Entry{ID: newID(), Value: job.Text})
	session, errOfSession := activities.Session(ctx)
	if err := errors.Join(err, errOfSession); err != nil {
		return err
	}
	return errors.Join(errors.New(job.Text), session.Set(ctx, job.Text, job.Text), temporalredis.Progress(ctx, job.Text))
}

// storeOutsideOfWorkflows puts a tenant's text into the other kinds of data.
func (s *setup) storeOutsideOfWorkflows(ctx context.Context, t *testing.T, job tenantJob) {
	t.Helper()
	name := job.Tenant + "/" + job.Text
	store, err := s.plugin.Store(ctx)
	must(t, err)
	restored, err := store.RefOf(redisstate.Entry{ID: name, Value: name})
	must(t, err)
	must(t, errors.Join(
		onlyError(store.Get(ctx, restored.Key())), store.SetMetadata(ctx, name, []byte(job.Text), 0),
		onlyError(s.cacheOf(ctx, t, job.Text).Get(ctx, name)),
		s.plugin.PauseLimit(ctx, worker.LimitID{Kind: worker.NamedLimit, Name: name}, worker.LimitChange{By: job.Text}),
	))
}

func TestErasureOnAClusterLeavesNothingOfOneTenantAndAllOfTheOther(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	cluster := redistest.StartCluster(t, redistest.WithConfig("rdbcompression", "no"))
	source := func(_ context.Context, key redisstate.Key) (redisstate.Entry, error) {
		return redisstate.Entry{Value: key.ID}, nil
	}
	s := newSetup(t, cluster.URL(), withExternalPayloads, func(o *worker.Options) { o.Redis.Source = redisstate.SourceFunc(source) })
	w := s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(useEveryFeature)
		register(r, "act", storeInActivity)
	})
	tenant := newID()
	leaver, neighbor := tenantJob{Tenant: tenant, Text: "C4n4ry", Generations: 2}, tenantJob{Tenant: tenant + "0", Text: "K3pt", Generations: 2}
	var runs []client.WorkflowRun
	for _, job := range []tenantJob{leaver, neighbor} {
		s.storeOutsideOfWorkflows(ctx, t, job)
		job.Attachment = make([]byte, 20_000)
		runs = append(runs, s.startWith(ctx, t, client.StartWorkflowOptions{ID: job.Tenant + "/order"}, useEveryFeature, job))
	}
	for _, run := range runs {
		s.events(ctx, t, run.GetID())
	}

	// Only Temporal knows that this workflow is terminated, and its record is still there.
	open := s.startWith(ctx, t, client.StartWorkflowOptions{ID: tenant + "/open"}, useEveryFeature, tenantJob{Tenant: tenant, Text: leaver.Text, Waits: true})
	testinfra.EventuallyContext(ctx, t, "the workflow has released its hold", func() bool {
		return strings.Contains(strings.Join(slices.Collect(maps.Keys(dumpOf(ctx, t, s))), " "), "%252Fopen") && !s.hasLocks(ctx, t)
	})
	if report, err := s.plugin.Erase(ctx, tenant+"/", worker.EraseOptions{}); !slices.Equal(report.Open, []string{open.GetID()}) {
		t.Fatalf("got %+v, %v; want a refusal because of the open workflow", report, err)
	}
	must(t, newPlainSetup(t).client.TerminateWorkflow(ctx, open.GetID(), "", ""))
	w.Stop()

	before := dumpOf(ctx, t, s)
	report, err := s.plugin.Erase(ctx, tenant+"/", worker.EraseOptions{})
	must(t, err)
	if len(report.Deleted) != 9 || report.Deleted["sessions"] != 4 {
		t.Errorf("got %v; want every kind of data, and the sessions of four workflows", report.Deleted)
	}
	if expiring := strings.Join(report.Expiring, "; "); !strings.Contains(expiring, "large payloads") {
		t.Errorf("got %q; want the large payloads among what only expires", expiring)
	}
	after := dumpOf(ctx, t, s)
	for key, value := range after {
		onlyExpires := strings.Contains(key, ":report:") || strings.Contains(key, ":payloads:") // the report says that these expire
		if text := key + value; !onlyExpires && (strings.Contains(text, leaver.Text) || strings.Contains(text, tenant+"/") || strings.Contains(text, tenant+"%")) {
			t.Errorf("%s still has %q", key, value)
		}
	}
	for key, value := range before {
		// The keys of locks expire soon, so only the lasting ones are compared.
		isNeighbors := strings.Contains(key+value, neighbor.Text) || strings.Contains(key, ":fence:{"+neighbor.Tenant)
		if isNeighbors && strings.Count(after[key], neighbor.Text) != strings.Count(value, neighbor.Text) || isNeighbors && after[key] == "" {
			t.Errorf("%s had %q, and now has %q", key, value, after[key])
		}
	}
}

func (s *setup) hasLocks(ctx context.Context, t *testing.T) bool {
	t.Helper()
	locks, err := s.plugin.Locks(ctx)
	must(t, err)
	held, err := locks.List(ctx)
	must(t, err)
	return len(held) > 0
}

func TestErasureCoversTheLockMastersThatItMayScan(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	for rule, wantsKeys := range map[string]bool{"+scan": false, "-scan": true} {
		master := redistest.Start(t, redistest.WithUser("locks", "on", ">pw", "~*", "+@all", rule))
		s := &setup{plugin: newPlugin(t, redistest.Start(t).URL(), func(o *worker.Options) { o.LockURLs = []string{master.URLFor("locks", "pw")} })}
		must(t, errors.Join(s.hold(ctx, t, "acme/a").Release(ctx), s.hold(ctx, t, "bolt/a").Release(ctx)))
		report, err := s.plugin.Erase(ctx, "acme/", worker.EraseOptions{})
		must(t, err)
		keys := strings.Join(master.Client(t).Keys(ctx, "*").Val(), " ")
		isReported := strings.Contains(strings.Join(report.Expiring, " "), "lock master 1")
		if strings.Contains(keys, "acme") != wantsKeys || isReported != wantsKeys || !strings.Contains(keys, "bolt") {
			t.Errorf("with %s, got the keys %s, and the report %+v", rule, keys, report)
		}
	}
}

func TestThePrintedCommandRemovesErasedDataFromTheFilesOfRedis(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := startAsDeployed(t, t.TempDir(), "--rdbcompression", "no")
	admin := server.ControlClient(t)
	s := &setup{plugin: newPlugin(t, server.URLFor("worker", "SECRET"))}
	s.save(ctx, t, redisstate.Entry{ID: "acme/letter", Value: "C4n4ry"})
	must(t, admin.Save(ctx).Err())
	must(t, onlyError(s.plugin.Erase(ctx, "acme/", worker.EraseOptions{})))
	if !strings.Contains(filesOf(ctx, t, admin), "C4n4ry") {
		t.Fatal("the search does not find the text before the command")
	}

	page, err := os.ReadFile("../../docs/security.md")
	must(t, err)
	shell := exec.CommandContext(ctx, "sh", "-c", regexp.MustCompile(`(?m)^printf .*`).FindString(string(page)))
	shell.Env = append(os.Environ(), "URL=redis://"+server.Addr(), "REDISCLI_AUTH="+adminPassword)
	if output, err := shell.CombinedOutput(); err != nil || strings.Count(string(output), "Background") != 2 {
		t.Fatalf("got %q, %v", output, err)
	}
	inProgress := regexp.MustCompile(`(in_progress|scheduled):1`)
	testinfra.EventuallyContext(ctx, t, "the files are rewritten", func() bool { return !inProgress.MatchString(admin.Info(ctx, "persistence").Val()) })
	if strings.Contains(filesOf(ctx, t, admin), "C4n4ry") {
		t.Error("the files still have the text")
	}
}

// cacheOf returns a cache in which every id has this state.
func (s *setup) cacheOf(ctx context.Context, t *testing.T, state string) *redisstate.Cache[string] {
	t.Helper()
	client, options, err := s.plugin.Redis(ctx)
	must(t, err)
	load := func(context.Context, string) (string, error) { return state, nil }
	cache, err := redisstate.NewCache(client, redisstate.CacheOptions[string]{Kind: "row", Load: load, TTL: time.Hour}, options)
	must(t, err)
	t.Cleanup(func() { _ = cache.Close() })
	return cache
}

// dumpOf returns the keys and values of a Cluster that has rdbcompression off.
func dumpOf(ctx context.Context, t *testing.T, s *setup) map[string]string {
	t.Helper()
	cluster, _, err := s.plugin.Redis(ctx)
	must(t, err)
	var mu sync.Mutex
	all := make(map[string]string)
	must(t, slotmap.ForEachMaster(ctx, cluster.(*redis.ClusterClient), func(ctx context.Context, master *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		keys, err := master.Keys(ctx, "*").Result()
		for _, key := range keys {
			all[key] = master.Dump(ctx, key).Val()
		}
		return err
	}))
	return all
}

// filesOf returns the contents of all files of a Redis.
func filesOf(ctx context.Context, t *testing.T, admin *redis.Client) string {
	t.Helper()
	dir := os.DirFS(admin.ConfigGet(ctx, "dir").Val()["dir"])
	var all strings.Builder
	must(t, fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := fs.ReadFile(dir, path)
		all.Write(content)
		return err
	}))
	return all.String()
}
