package redisstate

import (
	"encoding/json"
	"errors"
	"reflect"
	"testing"
)

func TestConfig_JSON_returns_a_copy(t *testing.T) {
	t.Parallel()
	config, err := NewConfig("a", "wf", json.RawMessage(` [1, 2] `))
	must(t, err)
	config.JSON()[1] = '9'
	if got := string(config.JSON()); got != "[1,2]" || config.Size() != 5 {
		t.Fatalf("got %s of size %d; want [1,2] of size 5", got, config.Size())
	}
}

func TestConfig_is_zero_only_without_content(t *testing.T) {
	t.Parallel()
	var zero Config
	if !zero.IsZero() || zero.JSON() != nil || zero.Size() != 0 {
		t.Errorf("the zero Config: got IsZero %v, the JSON %q and the size %d; want it empty", zero.IsZero(), zero.JSON(), zero.Size())
	}
	config, err := NewConfig("a", "wf", 1)
	must(t, err)
	if config.IsZero() {
		t.Error("got IsZero for a config with content")
	}
}

func TestDecode_keeps_every_digit(t *testing.T) {
	t.Parallel()
	config, err := NewConfig("a", "", json.RawMessage(`{"n":9007199254740993}`))
	must(t, err)
	got, err := Decode[map[string]any](config)
	if err != nil || (*got)["n"] != json.Number("9007199254740993") {
		t.Errorf("got %v, %v; want every digit", got, err)
	}
}

func TestTyped_GetMany_returns_the_configs_that_it_can_decode(t *testing.T) {
	t.Parallel()
	store := newStore(t, newClient(t, newServer(t)), quiet())
	save(t, store, Entry{ID: "a", Value: doc{"a", 1}}, Entry{ID: "b", Value: "no doc"})
	found, err := For[doc](store).GetMany(t.Context(), ID("a"), ID("b"), ID("c"))
	if !errors.Is(err, ErrCorrupt) || len(found) != 1 || found[ID("a")].N != 1 {
		t.Fatalf("got %v, %v; want a, and ErrCorrupt for b", found, err)
	}
}

// Assertions and mocks in application tests compare configs this way.
func TestConfigs_with_the_same_content_are_equal(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, newServer(t)), quiet())
	refs := save(t, s, Entry{ID: "a", Workflow: "w", Value: 1})
	read, err := s.Get(t.Context(), refs[0].Key())
	must(t, err)
	made, err := NewConfig("a", "w", 1)
	must(t, err)
	if !reflect.DeepEqual(read, made) {
		t.Errorf("got %+v; want %+v", read, made)
	}
}
