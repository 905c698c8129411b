package contract

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/redisstate"
)

// testStore is the Store of one process. Its methods fail the test if a call does not have the
// expected result.
type testStore struct {
	Store
	tb testing.TB
}

// open opens a store that does not extend the configs that it reads.
func (b ConfigStoreBackend) open(tb testing.TB) testStore {
	tb.Helper()
	return b.openWith(tb, redisstate.Options{TTL: shortTTL, FixedTTL: true})
}

// openWithoutMemory opens a store that serves no read from memory.
func (b ConfigStoreBackend) openWithoutMemory(tb testing.TB) testStore {
	tb.Helper()
	return b.openWith(tb, redisstate.Options{NearCacheBytes: -1})
}

func (b ConfigStoreBackend) openWith(tb testing.TB, o redisstate.Options) testStore {
	tb.Helper()
	return testStore{Store: b.Open(tb, o), tb: tb}
}

// testWorkflow is the workflow of the configs that save saves.
const testWorkflow = "wf"

var (
	ofTestWorkflow = redisstate.Scope{Workflow: testWorkflow}
	ofAllWorkflows = redisstate.Scope{}
)

// version stands for one content of a config.
type version int

const (
	v1 version = 1
	v2 version = 2
)

// content returns canonical JSON that is long enough for compression.
func (v version) content() []byte {
	return fmt.Appendf(nil, `{"type":"basic","version":%d,"with":{"depth":3.5,"from":"/src/of/the/task","to":"/src/of/the/task"}}`, v)
}

// save saves a version of a config for testWorkflow, and returns the key with its digest.
func (s testStore) save(id string, v version) redisstate.Key {
	s.tb.Helper()
	return s.saveFor(testWorkflow, id, v)
}

func (s testStore) saveFor(workflow, id string, v version) redisstate.Key {
	s.tb.Helper()
	return s.set(redisstate.Entry{ID: id, Workflow: workflow, Value: v.content()})
}

func (s testStore) set(e redisstate.Entry) redisstate.Key {
	s.tb.Helper()
	refs, err := s.Set(s.tb.Context(), e)
	if err != nil || len(refs) != 1 || refs[0].ID != e.ID {
		s.tb.Fatalf("set %.40q: got the references %v, %v", e.ID, refs, err)
	}
	return refs[0].Key()
}

// These methods return how many values the call has changed.

func (s testStore) remove(keys ...redisstate.Key) int {
	s.tb.Helper()
	n, err := s.Delete(s.tb.Context(), keys...)
	must(s.tb, err)
	return n
}

func (s testStore) removeWorkflow(workflow string) int {
	s.tb.Helper()
	n, err := s.DeleteWorkflow(s.tb.Context(), workflow)
	must(s.tb, err)
	return n
}

func (s testStore) removeMetadata(names ...string) int {
	s.tb.Helper()
	n, err := s.DeleteMetadata(s.tb.Context(), names...)
	must(s.tb, err)
	return n
}

func (s testStore) extend(ttl time.Duration, keys ...redisstate.Key) int {
	s.tb.Helper()
	n, err := s.Extend(s.tb.Context(), ttl, keys...)
	must(s.tb, err)
	return n
}

func (s testStore) extendWorkflow(workflow string, ttl time.Duration) int {
	s.tb.Helper()
	n, err := s.ExtendWorkflow(s.tb.Context(), workflow, ttl)
	must(s.tb, err)
	return n
}

// wantConfig fails the test unless the config has the content and the digest of a version.
func (s testStore) wantConfig(key redisstate.Key, v version) {
	s.tb.Helper()
	got, err := s.Get(s.tb.Context(), key)
	must(s.tb, err)
	want, err := redisstate.NewConfig(key.ID, got.Workflow, v.content())
	must(s.tb, err)
	if got.Ref != want.Ref || !bytes.Equal(got.JSON(), v.content()) {
		s.tb.Fatalf("%v: got %v with %s; want %v with %s", key, got.Ref, got.JSON(), want.Ref, v.content())
	}
}

// wantMissing fails the test if one of the configs exists.
func (s testStore) wantMissing(keys ...redisstate.Key) {
	s.tb.Helper()
	for _, key := range keys {
		wantErr(s.tb, fmt.Sprintf("get %.100v", key), errOf(s.Get(s.tb.Context(), key)), redisstate.ErrNotFound)
		wantErr(s.tb, fmt.Sprintf("TTL of %.100v", key), errOf(s.TTL(s.tb.Context(), key)), redisstate.ErrNotFound)
	}
}

// wantIDs fails the test unless a scope lists and counts exactly these configs.
func (s testStore) wantIDs(scope redisstate.Scope, want ...string) {
	s.tb.Helper()
	var got []string
	for key, err := range s.Scan(s.tb.Context(), scope) {
		must(s.tb, err)
		got = append(got, key.ID)
	}
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		s.tb.Fatalf("%+v lists %d: %.500q; want %d: %.500q", scope, len(got), got, len(want), want)
	}

	count, err := s.Count(s.tb.Context(), scope)
	must(s.tb, err)
	wantEqual(s.tb, fmt.Sprintf("count of %+v", scope), count, len(want))
}

// wantTTL fails the test unless the configs have about this TTL left.
func (s testStore) wantTTL(want time.Duration, keys ...redisstate.Key) {
	s.tb.Helper()
	for _, key := range keys {
		got, err := s.TTL(s.tb.Context(), key)
		if err != nil || got > want || got < want-clockTolerance {
			s.tb.Fatalf("%v: got TTL %v, %v; want %v", key, got, err, want)
		}
	}
}

// wantMetadata fails the test unless the metadata of a name exist, with the name as their content.
func (s testStore) wantMetadata(names ...string) {
	s.tb.Helper()
	for _, name := range names {
		got, err := s.Metadata(s.tb.Context(), name)
		if err != nil || string(got) != name {
			s.tb.Fatalf("got the metadata %.100q, %v; want %.100q", got, err, name)
		}
	}
}
