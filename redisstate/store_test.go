package redisstate

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestStore_namespaces_are_separate(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	store := func(namespace string) *Store {
		return newStore(t, newClient(t, server), Options{Namespace: namespace})
	}
	save(t, store("one"), Entry{ID: "a", Workflow: "wf", Value: 1})
	for _, namespace := range []string{"two", "on", "one:config", "One"} {
		if _, err := store(namespace).Get(t.Context(), ID("a")); !errors.Is(err, ErrNotFound) {
			t.Errorf("%s: got %v; want ErrNotFound", namespace, err)
		}
		for key, err := range store(namespace).Scan(t.Context(), Scope{}) {
			t.Errorf("%s: got %v, %v; want no configs", namespace, key, err)
		}
	}
}

func TestStore_reports_an_index_of_the_wrong_type(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	store := newStore(t, newClient(t, server), quiet())
	must(t, server.Set("temporal-redis:index:wf", "a string"))
	if _, err := store.Set(t.Context(), Entry{ID: "a", Workflow: "wf", Value: 1}); !errors.Is(err, ErrWrongType) {
		t.Fatalf("Set: got %v; want ErrWrongType", err)
	}
	var errs []error
	for _, err := range store.Scan(t.Context(), Scope{Workflow: "wf"}) {
		errs = append(errs, err)
	}
	if len(errs) != 1 || !errors.Is(errs[0], ErrWrongType) {
		t.Fatalf("Scan: got %v; want one ErrWrongType", errs)
	}
}

// This happens after a downgrade and during a rolling upgrade.
func TestStore_extends_overwrites_and_deletes_configs_of_a_newer_release(t *testing.T) {
	t.Parallel()
	const versionAt, flagsAt, unknownFlag = 0, 1, 0x40
	for name, makeNewer := range map[string]func(raw []byte){
		"with another flag":  func(raw []byte) { raw[flagsAt] |= unknownFlag },
		"in a newer version": func(raw []byte) { raw[versionAt]++ },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRawRedis(t)
			s := r.openStore(Options{})
			ref := r.set(s, "a", 1)
			raw := []byte(r.raw("a"))
			makeNewer(raw)
			r.setRaw("a", string(raw))
			r.server.SetTTL(s.space.Config("a"), time.Hour)
			wantCount(t, 1)(s.ExtendWorkflow(t.Context(), "wf", 8*time.Hour))
			if remaining, err := s.TTL(t.Context(), ref.Key()); remaining != 8*time.Hour || err != nil {
				t.Errorf("got TTL %v, %v; want 8h", remaining, err)
			}
			r.set(s, "a", 2)
			if r.raw("a@"+string(ref.Digest)) != string(raw) {
				t.Error("the previous version was not kept")
			}
			wantCount(t, 1)(s.Delete(t.Context(), ref.Key()))
		})
	}
}

func TestAdd_keeps_existing_configs(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	store := newStore(t, newClient(t, server), quiet())
	there := Entry{ID: "there", Workflow: "its own", Value: "old", TTL: time.Minute}
	save(t, store, there)
	added, err := store.Add(t.Context(),
		Entry{ID: "new", Workflow: "wf", Value: "new"},
		Entry{ID: "there", Workflow: "wf", Value: "new"},
		Entry{ID: "new", Value: "again"},
	)
	if err != nil || !slices.Equal(added, []bool{true, false, false}) {
		t.Errorf("got %v, %v; want only the first one added", added, err)
	}
	for id, want := range map[string]string{"new": `"new"`, "there": `"old"`} {
		if config, err := store.Get(t.Context(), ID(id)); err != nil || string(config.JSON()) != want {
			t.Errorf("%s: got %s, %v; want %s", id, config.JSON(), err, want)
		}
	}
	if ttl, err := store.TTL(t.Context(), ID("there")); err != nil || ttl > time.Minute {
		t.Errorf("got TTL %v, %v; want at most 1m", ttl, err)
	}
	for workflow, want := range map[string]string{"wf": "new", "its own": "there"} {
		var ids []string
		for key, err := range store.Scan(t.Context(), Scope{Workflow: workflow}) {
			must(t, err)
			ids = append(ids, key.ID)
		}
		if !slices.Equal(ids, []string{want}) {
			t.Errorf("%s: got %v; want %s", workflow, ids, want)
		}
	}
}

// A pipeline has one timeout, so it may only return a limited number of bytes. Otherwise a read of
// many large configs would always time out.
func TestGetMany_reads_large_configs_in_several_pipelines(t *testing.T) {
	t.Parallel()
	const n, largest, bound = 100, 8 << 20, 64 << 20
	server := newServer(t)
	writer := newStore(t, newClient(t, server), quiet())
	keys := slices.Repeat([]Key{ID("missing")}, 100) // which it reads once
	var entries []Entry
	for i := range n {
		text := strings.Repeat("x", 100_000) + strconv.Itoa(i)
		if i%3 == 0 { // some are small
			text = strconv.Itoa(i)
		}
		entries = append(entries, Entry{ID: strconv.Itoa(i), Value: text})
		keys = append(keys, ID(strconv.Itoa(i)))
	}
	refs := save(t, writer, entries...)

	client := newClient(t, server)
	var mu sync.Mutex
	most := 0 // bytes that one pipeline may return, if all configs have the maximum size
	watchPipelines(client, func(_ int, cmds []redis.Cmder) {
		total := 0
		for _, cmd := range cmds {
			switch cmd.Name() {
			case "get":
				total += largest
			case "getrange":
				total += cmd.Args()[3].(int) - cmd.Args()[2].(int) + 1
			}
		}
		mu.Lock()
		defer mu.Unlock()
		most = max(most, total)
	})
	reader := newStore(t, client, Options{NearCacheBytes: noNearCache, MaxConfigBytes: largest})

	found, err := reader.GetMany(t.Context(), keys...)
	if err != nil || len(found) != n {
		t.Fatalf("got %d of %d configs, %v", len(found), n, err)
	}
	for _, ref := range refs {
		if got := found[ID(ref.ID)]; got.Ref != ref {
			t.Errorf("%s: got %v; want %v", ref.ID, got.Ref, ref)
		}
	}
	if most == 0 || most > bound {
		t.Errorf("got up to %d bytes in one pipeline; want at most %d", most, bound)
	}
}

func TestSet_rejects_a_nil_pointer(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, newServer(t)), quiet())
	wantError(t, "a nil pointer", errorOf(s.Set(t.Context(), Entry{ID: "a", Value: (*doc)(nil)})), ErrInvalidValue)
}

func TestNear_has_what_Set_and_Add_have_saved(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, newServer(t)), quiet())
	added := Entry{ID: "a", Value: 1}
	must(t, errorOf(s.Add(t.Context(), added)))
	first, err := s.RefOf(added)
	must(t, err)
	second := save(t, s, Entry{ID: "a", Value: 2})[0]
	if !s.Near(first.Key()) || !s.Near(second.Key()) {
		t.Errorf("got %t after Add, and %t after Set has overwritten the id; want both", s.Near(first.Key()), s.Near(second.Key()))
	}
}

func TestScan_can_be_left_early_and_rejects_a_prefix_that_is_too_long(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, newServer(t)), quiet())
	save(t, s, Entry{ID: "a", Value: 1}, Entry{ID: "b", Value: 2})
	for _, err := range s.Scan(t.Context(), Scope{}) {
		must(t, err)
		break // The runtime panics if Scan continues.
	}
	wantError(t, "a long prefix", errorOf(s.Count(t.Context(), Scope{Prefix: strings.Repeat("a", 2000)})), ErrInvalidKey)
}

func TestTTL_is_negative_if_one_copy_of_the_content_never_expires(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	s := r.openStore(Options{})
	r.set(s, "a", 1)
	r.set(s, "a", 2)
	ref := r.set(s, "a", 1) // It is now both the current content and a previous version.
	must(t, s.client.Persist(t.Context(), s.space.Config("a")).Err())
	if ttl, err := s.TTL(t.Context(), ref.Key()); ttl >= 0 || err != nil {
		t.Errorf("got %v, %v; want a negative TTL", ttl, err)
	}
}
