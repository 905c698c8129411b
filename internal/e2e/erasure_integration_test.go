//go:build integration

package e2e

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func TestThePrintedStepsEraseOneCustomer(t *testing.T) {
	t.Parallel()
	for prefix, namespace := range map[string]option{
		"temporal-redis:orders": func(o *worker.Options) { o.TemporalNamespace = "orders" },
		"shop:europe":           func(o *worker.Options) { o.Redis.Namespace = "shop:europe" },
	} {
		t.Run(prefix, func(t *testing.T) {
			t.Parallel()
			testErasure(t, prefix, namespace)
		})
	}
}

// testErasure erases a customer in the namespace that has this key prefix.
func testErasure(t *testing.T, prefix string, namespace option) {
	ctx := testContext(t)
	server := redistest.Start(t, redistest.WithPersistence(), redistest.WithConfig("rdbcompression", "no"))
	admin := server.Client(t)
	for _, other := range []string{"customer-70", "old-customer-7"} {
		storeEveryKind(ctx, t, server.URL(), other, "K3pt", namespace)
	}
	storeEveryKind(ctx, t, server.URL(), "customer-7", "K3pt") // another customer, in the default namespace
	storeEveryKind(ctx, t, server.URL(), "customer-7", "C4n4ry", namespace)
	must(t, admin.Save(ctx).Err())
	before := dumpOf(ctx, t, admin)
	if !strings.Contains(before, "C4n4ry") || !strings.Contains(filesOf(ctx, t, admin), "C4n4ry") {
		t.Fatal("the search does not find the marker before the erasure")
	}

	page, err := os.ReadFile("../../docs/security.md")
	must(t, err)
	steps := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	run := func(commands, keyPrefix string) (string, error) {
		shell := exec.CommandContext(ctx, "sh", "-c", commands)
		shell.Env = append(os.Environ(), "URL="+server.URL(), "KEY_PREFIX="+keyPrefix, "CUSTOMER=customer-7")
		output, err := shell.CombinedOutput()
		return string(output), err
	}
	deletion := steps[0][1]
	for _, wrong := range []string{"", "temporal-redis:typo"} {
		if output, err := run(deletion, wrong); err == nil || !strings.Contains(output, "KEY_PREFIX") {
			t.Errorf("with the prefix %q, got %q and the error %v; want a failure that names KEY_PREFIX", wrong, output, err)
		}
	}
	for _, step := range steps {
		if output, err := run(step[1], prefix); err != nil || output == "" || strings.Contains(output, "ERR") {
			t.Fatalf("%s: %v: %q", step[1], err, output)
		}
	}
	if output, err := run(deletion, prefix); err != nil || output != "" {
		t.Errorf("the second deletion has printed %q, with the error %v; want neither", output, err)
	}
	inProgress := regexp.MustCompile(`(in_progress|scheduled):1`)
	testinfra.EventuallyContext(ctx, t, "the files are rewritten", func() bool { return !inProgress.MatchString(admin.Info(ctx, "persistence").Val()) })

	after := dumpOf(ctx, t, admin)
	if strings.Contains(after+filesOf(ctx, t, admin), "C4n4ry") {
		t.Errorf("Redis or its files still have the marker; the keys are %v", admin.Keys(ctx, "*").Val())
	}
	if got, want := strings.Count(after, "K3pt"), strings.Count(before, "K3pt"); got != want {
		t.Errorf("got %d values of other customers; want %d", got, want)
	}
}

// storeEveryKind puts a marker into each kind of data that can be erased.
func storeEveryKind(ctx context.Context, t *testing.T, url, customer, marker string, options ...option) {
	t.Helper()
	id := customer + "/letter"
	restored := redisstate.Entry{ID: customer + "/restored", Value: marker}
	withSource := func(o *worker.Options) {
		o.Redis.Source = redisstate.SourceFunc(func(context.Context, redisstate.Key) (redisstate.Entry, error) { return restored, nil })
	}
	s := &setup{plugin: newPlugin(t, url, append(options, withSource)...)}
	s.save(ctx, t, redisstate.Entry{ID: id, Value: marker}, redisstate.Entry{ID: id, Workflow: id, Value: marker + " again"})
	store, err := s.plugin.Store(ctx)
	must(t, err)
	ref, err := store.RefOf(restored)
	must(t, err)
	_, err = store.Get(ctx, ref.Key())
	must(t, errors.Join(err, store.SetMetadata(ctx, id, []byte(marker), 0)))

	sessions, err := s.plugin.Sessions(ctx)
	must(t, err)
	session, err := sessions.Open(redisstate.ExecutionID(id, "run"))
	must(t, err)
	must(t, session.Set(ctx, marker, marker))
	_, err = s.cacheOf(ctx, t, marker).Get(ctx, id)
	must(t, err)

	publisher, err := s.plugin.Publisher(ctx)
	must(t, err)
	must(t, publisher.Publish(notifier.Event{WorkflowID: id, RunID: "run", Status: notifier.StatusFailed, Reason: marker, Final: true}))
	must(t, s.plugin.Close(ctx))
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

// dumpOf returns all values of a Redis that has rdbcompression off.
func dumpOf(ctx context.Context, t *testing.T, admin *redis.Client) string {
	t.Helper()
	keys, err := admin.Keys(ctx, "*").Result()
	must(t, err)
	var all strings.Builder
	for _, key := range keys {
		all.WriteString(admin.Dump(ctx, key).Val())
	}
	return all.String()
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
