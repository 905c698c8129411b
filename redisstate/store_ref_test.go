package redisstate

import (
	"context"
	"testing"
)

func TestRefOf_names_what_the_Source_has_without_saving_it(t *testing.T) {
	t.Parallel()
	server, entry := newServer(t), Entry{ID: "charge", Value: map[string]int{"amount": 42}}
	source := SourceFunc(func(context.Context, Key) (Entry, error) { return entry, nil })
	store := newStore(t, newClient(t, server), Options{Source: source})
	ref, err := store.RefOf(entry)
	if err != nil || len(server.Keys()) > 0 {
		t.Fatalf("got %v and the keys %q; want none of both", err, server.Keys())
	}
	if config, err := store.Get(t.Context(), ref.Key()); err != nil || config.Ref != ref {
		t.Errorf("read %v, %v; want %v", config.Ref, err, ref)
	}
	if saved, err := store.Set(t.Context(), entry); err != nil || saved[0] != ref {
		t.Errorf("Set returned %v, %v; want %v", saved, err, ref)
	}
}
