package redisstate

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// breakingAfter returns a store whose connection breaks for good after so many commands of its pipelines.
func breakingAfter(t *testing.T, server *miniredis.Miniredis, commands int) *Store {
	t.Helper()
	client := newClient(t, server)
	must(t, client.Ping(t.Context()).Err())
	client.AddHook(redistest.OnPipeline(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		sent := min(commands, len(cmds))
		if commands -= sent; sent == len(cmds) {
			return send(ctx, cmds)
		}
		if sent > 0 {
			_ = send(ctx, cmds[:sent])
		}
		for _, cmd := range cmds {
			cmd.SetErr(io.ErrUnexpectedEOF)
		}
		return io.ErrUnexpectedEOF
	}))
	return newStore(t, client, Options{})
}

func TestSet_leaves_no_key_without_a_TTL_wherever_an_overwrite_breaks(t *testing.T) {
	t.Parallel()
	for commands, isBroken := 0, true; isBroken; commands++ {
		server := newServer(t)
		save(t, newStore(t, newClient(t, server), Options{}), Entry{ID: "a", Workflow: "w", Value: 1})
		_, err := breakingAfter(t, server, commands).Set(t.Context(), Entry{ID: "a", Workflow: "w", Value: 2})
		isBroken = err != nil
		for _, key := range server.Keys() {
			if server.TTL(key) == 0 {
				t.Errorf("after a break behind command %d, %s never expires", commands, key)
			}
		}
	}
}

func TestSet_saves_a_config_for_another_workflow_although_it_expires_meanwhile(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	client := newClient(t, server)
	store := newStore(t, client, Options{})
	save(t, store, Entry{ID: "a", Workflow: "first", Value: 1})
	name := store.space.Config("a")
	watchPipelines(client, func(number int, cmds []redis.Cmder) {
		if number == 2 {
			server.Del(name)
		}
		for _, cmd := range cmds {
			if args := cmd.Args(); slices.Contains(args[1:], any("keepttl")) && !slices.Contains(args[1:], any("xx")) {
				t.Errorf("%v can create a key without a TTL", cmd.Name())
			}
		}
	})
	save(t, store, Entry{ID: "a", Workflow: "second", Value: 1})
	if left := server.TTL(name); left != DefaultTTL {
		t.Errorf("got the TTL %v; want %v", left, DefaultTTL)
	}
}

func TestExtendWorkflow_fails_unless_it_has_extended_the_index(t *testing.T) {
	t.Parallel()
	for commands, isBroken := 0, true; isBroken; commands++ {
		server := newServer(t)
		store := newStore(t, newClient(t, server), Options{})
		save(t, store, Entry{ID: "a", Workflow: "w", Value: 1, TTL: time.Minute})
		_, err := breakingAfter(t, server, commands).ExtendWorkflow(t.Context(), "w", time.Hour)
		isBroken = err != nil
		if left := server.TTL(store.space.WorkflowIndex("w")); !isBroken && left != time.Hour {
			t.Errorf("after a break behind command %d, the call has succeeded, and the index has %v left", commands, left)
		}
	}
}

func TestExtendWorkflow_keeps_a_config_that_another_workflow_has_saved_too(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	store := newStore(t, newClient(t, server), Options{TTL: time.Hour})
	save(t, store, Entry{ID: "a", Workflow: "first", Value: 1})
	save(t, store, Entry{ID: "a", Workflow: "second", Value: 1})
	for range 4 {
		server.FastForward(40 * time.Minute)
		if n, err := store.ExtendWorkflow(t.Context(), "first", 0); n != 0 || err != nil {
			t.Fatalf("got %d, %v; want no config of its own", n, err)
		}
	}
	if n, err := store.DeleteWorkflow(t.Context(), "second"); n != 1 || err != nil {
		t.Errorf("got %d, %v; want the config to be there, and in its owner's index", n, err)
	}
}

func TestClose_sends_the_extensions_that_are_due(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	store := newStore(t, newClient(t, server), Options{TTL: time.Hour})
	ref := save(t, store, Entry{ID: "a", Value: 1})[0]
	server.FastForward(40 * time.Minute)
	passTime(store, 40*time.Minute)
	_, err := store.Get(t.Context(), ref.Key())
	must(t, err)
	must(t, store.Close())
	if left := server.TTL(store.space.Config("a")); left != time.Hour {
		t.Errorf("got the TTL %v; want an hour", left)
	}
}

func TestSnapshot_extends_the_counters_and_gauges_once_a_day(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	counters, err := NewCounters(newClient(t, server), quiet())
	must(t, err)
	_, err = counters.Incr(t.Context(), "a", 1)
	must(t, err)
	must(t, counters.SetGauge(t.Context(), "b", 1))
	for _, want := range []time.Duration{CountersTTL - 13*time.Hour, CountersTTL} {
		server.FastForward(13 * time.Hour)
		_, err := counters.Snapshot(t.Context())
		must(t, err)
		for _, key := range server.Keys() {
			if left := server.TTL(key); left != want {
				t.Errorf("%s has %v left; want %v", key, left, want)
			}
		}
	}
}

func TestSource_replaces_a_previous_version_that_is_not_encrypted(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	plain := newStore(t, newClient(t, server), Options{})
	old := save(t, plain, Entry{ID: "a", Value: 1})[0]
	save(t, plain, Entry{ID: "a", Value: 2})
	loads := 0
	store := newStore(t, newClient(t, server), Options{
		Keys: ringWithIDs(t, "k1"), RequireEncryption: true, NearCacheBytes: noNearCache,
		Source: SourceFunc(func(context.Context, Key) (Entry, error) {
			loads++
			return Entry{Value: 1}, nil
		}),
	})
	for range 2 {
		_, err := store.Get(t.Context(), old.Key())
		must(t, err)
	}
	if loads != 1 {
		t.Errorf("got %d loads; want 1", loads)
	}
}
