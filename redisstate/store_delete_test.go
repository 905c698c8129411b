package redisstate

import (
	"context"
	"testing"
	"time"
)

func TestDelete_by_id_removes_every_version_of_that_id(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	open := func(source Source) *Store {
		o := quiet()
		o.Source, o.TTL = source, time.Hour
		s, err := NewStore(newClient(t, server), o)
		must(t, err)
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	restored := Entry{ID: "restored", Value: 1}
	restoring := open(SourceFunc(func(context.Context, Key) (Entry, error) { return restored, nil }))
	ofRestored, err := restoring.RefOf(restored)
	must(t, err)
	must(t, errorOf(restoring.Get(t.Context(), ofRestored.Key())))

	s := open(nil)
	refs, err := s.Set(t.Context(), Entry{ID: "a/b", Value: 1}, Entry{ID: "a/b", Value: 2}, Entry{ID: "a", Value: 1}, Entry{ID: "a", Value: 2})
	must(t, err)
	refs = append(refs, ofRestored)
	for _, ref := range refs { // the list of versions has to last as long as they do
		wantCount(t, 1)(s.Extend(t.Context(), 3*time.Hour, ref.Key()))
	}
	server.FastForward(2 * time.Hour)

	wantCount(t, 1)(s.Delete(t.Context(), ID("a"), ID("restored")))
	for _, reader := range []*Store{s, open(nil)} {
		for _, ref := range refs[:2] {
			must(t, errorOf(reader.Get(t.Context(), ref.Key())))
		}
		for _, ref := range refs[2:] {
			wantError(t, ref.ID, errorOf(reader.Get(t.Context(), ref.Key())), ErrNotFound)
		}
	}
}

func TestDelete_by_id_finds_a_version_that_only_the_index_of_its_workflow_lists(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	s, err := NewStore(newClient(t, server), quiet())
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	var entries []Entry
	for i, id := range []string{"a", "a", "b", "b"} {
		entries = append(entries, Entry{ID: id, Workflow: "w", Value: i})
	}
	refs, err := s.Set(t.Context(), entries...)
	must(t, err)
	server.Del(s.space.ConfigVersions("a")) // release 1.0 does not write it

	wantCount(t, 1)(s.Delete(t.Context(), ID("a")))
	wantError(t, "the version of a", errorOf(s.TTL(t.Context(), refs[0].Key())), ErrNotFound)
	must(t, errorOf(s.TTL(t.Context(), refs[2].Key())))
}
