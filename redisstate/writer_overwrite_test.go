package redisstate

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// Another process writes the same id before one of the requests of Set. In the end the references of
// both are readable.
//
// Promise: overwritten-config-stays
func TestSet_keeps_references_of_other_processes_readable(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		o     Options
		value int // 1 is already stored
	}{
		"other content":    {value: 3},
		"the same content": {value: 1},
		"encrypted":        {o: Options{Keys: ringWithIDs(t, "a")}, value: 3},
	} {
		for interruptedAt := range 5 { // requests count from 1, so with 0 no other process writes
			server, o := newServer(t), test.o
			o.NearCacheBytes = noNearCache
			other := newStore(t, newClient(t, server), o)
			refs := save(t, other, Entry{ID: "a", Workflow: "w", Value: 1})
			client := newClient(t, server)
			watchPipelines(client, func(number int, _ []redis.Cmder) {
				if number == interruptedAt {
					refs = append(refs, save(t, other, Entry{ID: "a", Workflow: "w", Value: 2})...)
				}
			})
			refs = append(refs, save(t, newStore(t, client, o), Entry{ID: "a", Workflow: "z", Value: test.value})...)
			for i, ref := range refs {
				if _, err := other.Get(t.Context(), ref.Key()); err != nil {
					t.Errorf("%s, written before request %d: reference %d: got %v; want its content", name, interruptedAt, i+1, err)
				}
			}
		}
	}
}

func TestSet_takes_few_round_trips(t *testing.T) {
	t.Parallel()
	many := make([]Entry, maxBatch)
	for i := range many {
		many[i] = Entry{ID: "new" + strconv.Itoa(i), Value: i}
	}
	for name, test := range map[string]struct {
		entries    []Entry
		roundTrips int
	}{
		"many new ids":     {roundTrips: 1, entries: many},
		"new ids":          {roundTrips: 1, entries: []Entry{{ID: "new", Workflow: "w", Value: 1}, {ID: "newer", Workflow: "x", Value: 2}}},
		"unchanged":        {roundTrips: 2, entries: []Entry{{ID: "a", Workflow: "w", Value: 1}}},
		"other contents":   {roundTrips: 3, entries: []Entry{{ID: "a", Value: 2}, {ID: "b", Value: 2}, {ID: "new", Value: 2}}},
		"another workflow": {roundTrips: 2, entries: []Entry{{ID: "a", Workflow: "x", Value: 1}}},
		"a longer TTL":     {roundTrips: 2, entries: []Entry{{ID: "a", Workflow: "w", Value: 1, TTL: 2 * DefaultTTL}}},
	} {
		client := newClient(t, newServer(t))
		requests := watchPipelines(client, nil)
		s := newStore(t, client, quiet())
		save(t, s, Entry{ID: "a", Workflow: "w", Value: 1}, Entry{ID: "b", Workflow: "w", Value: 1})
		requests.Store(0)
		save(t, s, test.entries...)
		if int(requests.Load()) != test.roundTrips {
			t.Errorf("%s: got %d round trips; want %d", name, requests.Load(), test.roundTrips)
		}
	}
}

// The same content may be overwritten in one workflow and later in another. Then it belongs to the
// second one: deleting the first workflow keeps its references readable.
func TestStore_lists_a_previous_version_for_its_last_workflow(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]Options{"plain": {}, "encrypted": {Keys: ringWithIDs(t, "a")}} {
		o.NearCacheBytes = noNearCache
		s := newStore(t, newClient(t, newServer(t)), o)
		set := func(workflow string, value int, ttl time.Duration) Ref {
			return save(t, s, Entry{ID: "a", Workflow: workflow, Value: value, TTL: ttl})[0]
		}
		set("old", 2, 3*time.Hour)
		set("old", 3, 0)
		ref := set("mine", 2, time.Hour)
		set("third", 4, 0)
		wantCount(t, 0)(s.DeleteWorkflow(t.Context(), "old"))
		if config, err := s.Get(t.Context(), ref.Key()); err != nil || config.Workflow != "mine" {
			t.Errorf("%s: got the workflow %q, %v; want mine", name, config.Workflow, err)
		}
		wantCount(t, 0)(s.DeleteWorkflow(t.Context(), "mine"))
		if _, err := s.Get(t.Context(), ref.Key()); !errors.Is(err, ErrNotFound) {
			t.Errorf("%s: after its last workflow was deleted: got %v; want ErrNotFound", name, err)
		}
	}
}

func TestSet_does_not_overwrite_content_that_it_could_not_keep(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	reader := newStore(t, newClient(t, server), Options{NearCacheBytes: noNearCache})
	ref := save(t, reader, Entry{ID: "a", Value: 1})[0]
	client := newClient(t, server)
	client.AddHook(beforeRequests(func(cmds []redis.Cmder) error {
		if strings.Contains(fmt.Sprint(cmds), configName(reader.space, ref.Key())) {
			return errLoading
		}
		return nil
	}))
	wantError(t, "set", errorOf(newStore(t, client, quiet()).Set(t.Context(), Entry{ID: "a", Value: 2})), ErrUnavailable)
	must(t, errorOf(reader.Get(t.Context(), ref.Key())))
}

func TestSet_splits_what_does_not_fit_into_one_pipeline(t *testing.T) {
	t.Parallel()
	raw := make([]byte, maxWriteBytes+1)
	for name, test := range map[string]struct{ entries, bytesEach, want int }{
		"many entries":            {entries: maxBatch + 1, bytesEach: 1, want: maxBatch},
		"large entries":           {entries: 3, bytesEach: maxWriteBytes / 2, want: 2},
		"entries above the limit": {entries: 2, bytesEach: maxWriteBytes + 1, want: 1},
	} {
		var writes []*configWrite
		for i := range test.entries {
			writes = append(writes, &configWrite{Ref: Ref{ID: strconv.Itoa(i)}, raw: raw[:test.bytesEach]})
		}
		if got := len(nextPipeline(writes)); got != test.want {
			t.Errorf("%s: got %d in the first pipeline; want %d", name, got, test.want)
		}
	}
}

func TestSet_of_the_same_content_with_a_longer_TTL_applies_to_later_extensions(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	s := newStore(t, newClient(t, server), Options{NearCacheBytes: noNearCache})
	save(t, s, Entry{ID: "a", Value: 1, TTL: time.Hour})
	save(t, s, Entry{ID: "a", Value: 1, TTL: 10 * time.Hour})
	server.FastForward(5 * time.Hour)
	wantCount(t, 1)(s.Extend(t.Context(), 0, ID("a")))
	if ttl, err := s.TTL(t.Context(), ID("a")); ttl != 10*time.Hour || err != nil {
		t.Errorf("got %v, %v; want 10h", ttl, err)
	}
}

func TestSet_lists_an_extended_config_for_its_new_workflow_until_it_expires(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	s := newStore(t, newClient(t, server), quiet())
	save(t, s, Entry{ID: "a", Workflow: "old", Value: 1, TTL: time.Hour})
	wantCount(t, 1)(s.Extend(t.Context(), 100*time.Hour, ID("a")))
	save(t, s, Entry{ID: "a", Workflow: "new", Value: 1, TTL: time.Hour})
	server.FastForward(99 * time.Hour)
	setClockAhead(s, 99*time.Hour)
	wantListed(t, s, "new", 1)
}

// A daily job saves the same prompt with a TTL of a day, so the key can expire between the two round trips of Set.
func TestSet_saves_an_unchanged_config_that_expires_during_the_call(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	other := newStore(t, newClient(t, server), Options{NearCacheBytes: noNearCache})
	entry := Entry{ID: "prompt", Workflow: "daily", Value: "text"}
	save(t, other, entry)
	server.FastForward(DefaultTTL - time.Millisecond)

	client := newClient(t, server)
	watchPipelines(client, func(number int, _ []redis.Cmder) {
		if number == 2 {
			server.FastForward(2 * time.Millisecond)
		}
	})
	refs := save(t, newStore(t, client, Options{}), entry)

	must(t, errorOf(other.Get(t.Context(), refs[0].Key())))
	wantListed(t, other, "daily", 1)
	if got := server.TTL(other.space.Config("prompt")); got != DefaultTTL {
		t.Errorf("got the TTL %v; want %v", got, DefaultTTL)
	}
}

func TestOverwrite_that_arrives_after_a_later_one_changes_nothing(t *testing.T) {
	t.Parallel()
	for name, late := range map[string]Entry{"other content": {ID: "a", Value: 2}, "another workflow": {ID: "a", Workflow: "x", Value: 1}} {
		server := newServer(t)
		client := newClient(t, server)
		var last []redis.Cmder
		watchPipelines(client, func(_ int, cmds []redis.Cmder) { last = cmds })
		s := newStore(t, client, Options{NearCacheBytes: noNearCache})
		save(t, s, Entry{ID: "a", Value: 1})
		save(t, s, late)
		overwrite := last
		ref := save(t, s, Entry{ID: "a", Value: 3})[0]

		for _, cmd := range overwrite {
			must(t, client.Do(t.Context(), cmd.Args()...).Err())
		}
		if got, err := s.Get(t.Context(), ID("a")); err != nil || got.Ref != ref {
			t.Errorf("%s: got %s, %v; want 3", name, got.JSON(), err)
		}
	}
}

func TestSet_ends_although_another_writer_overtakes_it_each_time(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	other := newStore(t, newClient(t, server), Options{NearCacheBytes: noNearCache})
	var refs []Ref
	client := newClient(t, server)
	watchPipelines(client, func(number int, _ []redis.Cmder) {
		refs = append(refs, save(t, other, Entry{ID: "a", Value: number})...)
	})
	own := save(t, newStore(t, client, quiet()), Entry{ID: "a", Value: "own"})
	for _, ref := range append(refs, own...) {
		must(t, errorOf(other.Get(t.Context(), ref.Key())))
	}
}

func TestSet_keeps_the_longer_TTL_of_a_concurrent_save_of_the_old_content(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	other := newStore(t, newClient(t, server), Options{NearCacheBytes: noNearCache})
	ref := save(t, other, Entry{ID: "a", Value: 1, TTL: time.Hour})[0]
	client := newClient(t, server)
	watchPipelines(client, func(number int, _ []redis.Cmder) {
		if number == 3 {
			save(t, other, Entry{ID: "a", Value: 1, TTL: 100 * time.Hour})
		}
	})
	save(t, newStore(t, client, quiet()), Entry{ID: "a", Value: 2})
	if left, err := other.TTL(t.Context(), ref.Key()); err != nil || left <= time.Hour {
		t.Errorf("got a TTL of %v, %v; want 100h", left, err)
	}
}

func TestSet_stays_guarded_after_one_unknown_reply(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	client := newClient(t, server)
	s := newStore(t, client, quiet())
	save(t, s, Entry{ID: "a", Value: 1})
	var fail sync.Once
	client.AddHook(beforeRequests(func(cmds []redis.Cmder) (err error) {
		if slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Name() == "eval" }) {
			fail.Do(func() {
				err = newClient(t, server).Eval(t.Context(), "return redis.error_reply('ERR upstream failure')", nil).Err()
			})
		}
		return err
	}))
	save(t, s, Entry{ID: "a", Value: 2})
	if s.writer.lacksScripts.Load() {
		t.Error("the store no longer guards its overwrites")
	}
}
