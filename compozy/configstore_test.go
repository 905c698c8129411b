package compozy_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/redisstate"
)

// TaskConfig replaces Compozy's task.Config.
type TaskConfig struct {
	ID   string            `json:"id"`
	Type string            `json:"type,omitempty"`
	With map[string]any    `json:"with,omitempty"`
	Env  map[string]string `json:"env,omitempty"`
	Next *string           `json:"next,omitempty"`
}

// hostConfigStore is Compozy's services.ConfigStore under another name.
type hostConfigStore interface {
	Save(ctx context.Context, taskExecID string, config *TaskConfig) error
	Get(ctx context.Context, taskExecID string) (*TaskConfig, error)
	Delete(ctx context.Context, taskExecID string) error
	SaveMetadata(ctx context.Context, key string, data []byte) error
	GetMetadata(ctx context.Context, key string) ([]byte, error)
	DeleteMetadata(ctx context.Context, key string) error
	Close() error
}

var (
	_ hostConfigStore = (*compozy.ConfigStore[TaskConfig])(nil)
	_ compozy.Store   = (*redisstate.Store)(nil)
)

// newStore returns a store with its own embedded Redis.
func newStore(t testing.TB) (*redisstate.Store, *redisstate.Conn) {
	t.Helper()
	options := redisstate.Options{URL: "embedded://" + uuid.New().String(), Registerer: prometheus.NewRegistry()}
	conn, err := redisstate.Connect(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	store, err := redisstate.NewStore(conn.Client(), options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store, conn
}

func newConfigs(t testing.TB) hostConfigStore {
	t.Helper()
	store, _ := newStore(t)
	return compozy.NewConfigStore(store, compozy.Options[TaskConfig]{})
}

const execID = "2xkFZq0uWvZl5kT0m3N4P5Q6R7S"

func TestConfigStore_returns_saved_configs(t *testing.T) {
	t.Parallel()
	s := newConfigs(t)
	next := "second"
	saved := &TaskConfig{
		ID: "first", Type: "basic", With: map[string]any{"n": 1.5, "list": []any{"a", nil}}, Env: map[string]string{"K": "v"}, Next: &next,
	}
	must(t, s.Save(t.Context(), execID, saved))
	got, err := s.Get(t.Context(), execID)
	if err != nil || !reflect.DeepEqual(got, saved) {
		t.Fatalf("got %+v, %v; want %+v", got, err, saved)
	}

	must(t, s.Save(t.Context(), execID, &TaskConfig{ID: "other"}))
	if got, err := s.Get(t.Context(), execID); err != nil || got.ID != "other" || got.Env != nil {
		t.Fatalf("after an overwrite: got %+v, %v; want only the new config", got, err)
	}
}

func TestConfigStore_returns_copies(t *testing.T) {
	t.Parallel()
	s := newConfigs(t)
	must(t, s.Save(t.Context(), execID, &TaskConfig{ID: "a", Env: map[string]string{"K": "v"}}))
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			for range 20 {
				got, err := s.Get(t.Context(), execID)
				if err != nil || len(got.Env) != 1 || got.Env["K"] != "v" {
					t.Errorf("got %+v, %v; want the config as it was saved", got, err)
					return
				}
				got.Env[fmt.Sprint(i)] = "mine"
				got.Env["K"] = "changed"
			}
		})
	}
	all.Wait()
	data := []byte("abc")
	must(t, s.SaveMetadata(t.Context(), "k", data))
	data[0] = 'x'
	for range 2 {
		got, err := s.GetMetadata(t.Context(), "k")
		if err != nil || string(got) != "abc" {
			t.Fatalf("got %q, %v; want abc", got, err)
		}
		got[0] = 'y'
	}
}

func TestConfigStore_returns_Compozys_not_found_errors(t *testing.T) {
	t.Parallel()
	s := newConfigs(t)
	must(t, s.Save(t.Context(), "gone", &TaskConfig{ID: "a"}))
	must(t, s.SaveMetadata(t.Context(), "gone", []byte("1")))
	for range 2 { // deleting what does not exist is not an error
		must(t, s.Delete(t.Context(), "gone"))
		must(t, s.DeleteMetadata(t.Context(), "gone"))
	}
	for _, id := range []string{execID, "gone", "with space: %s %d", "ä", `with "quotes" and \`} {
		config, err := s.Get(t.Context(), id)
		data, metadataErr := s.GetMetadata(t.Context(), id)
		if config != nil || data != nil {
			t.Fatalf("got %v, %q; want nothing", config, data)
		}
		for text, err := range map[string]error{"config not found for taskExecID " + id: err, "metadata not found for key " + id: metadataErr} {
			wantErrorText(t, err, text)
			if !errors.Is(err, compozy.ErrNotFound) || !errors.Is(err, redisstate.ErrNotFound) {
				t.Errorf("got %v; want ErrNotFound", err)
			}
			if wrapped := fmt.Errorf("failed to get task config: %w", err); !errors.Is(wrapped, compozy.ErrNotFound) {
				t.Errorf("got %v; want ErrNotFound", wrapped)
			}
		}
	}
}

func TestConfigStore_separates_metadata_from_configs(t *testing.T) {
	t.Parallel()
	s := newConfigs(t)
	must(t, s.Save(t.Context(), "same", &TaskConfig{ID: "config"}))
	for _, data := range [][]byte{[]byte(`{"strategy":"wait_all"}`), {}, {0, 255, '\n'}, []byte("not JSON")} {
		must(t, s.SaveMetadata(t.Context(), "same", data))
		got, err := s.GetMetadata(t.Context(), "same")
		if err != nil || got == nil || !bytes.Equal(got, data) {
			t.Fatalf("got %q, %v; want %q", got, err, data)
		}
	}
	must(t, s.DeleteMetadata(t.Context(), "same"))
	if got, err := s.Get(t.Context(), "same"); err != nil || got.ID != "config" {
		t.Fatalf("got %+v, %v; want the config of the same name", got, err)
	}
}

func TestConfigStore_returns_Compozys_errors_for_invalid_input(t *testing.T) {
	t.Parallel()
	s := newConfigs(t)
	ctx := t.Context()
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	get := func(ctx context.Context, id string) error {
		_, err := s.Get(ctx, id)
		return err
	}
	getMetadata := func(ctx context.Context, key string) error {
		_, err := s.GetMetadata(ctx, key)
		return err
	}
	for _, test := range []struct {
		err  error
		text string
		is   error
	}{
		{s.Save(ctx, "", &TaskConfig{}), "taskExecID cannot be empty", redisstate.ErrInvalidKey},
		{s.Save(ctx, execID, nil), "config cannot be nil", redisstate.ErrInvalidValue},
		{get(ctx, ""), "taskExecID cannot be empty", redisstate.ErrInvalidKey},
		{s.Delete(ctx, ""), "taskExecID cannot be empty", redisstate.ErrInvalidKey},
		{s.SaveMetadata(ctx, "", []byte("x")), "key cannot be empty", redisstate.ErrInvalidKey},
		{s.SaveMetadata(ctx, "k", nil), "data cannot be nil", redisstate.ErrInvalidValue},
		{getMetadata(ctx, ""), "key cannot be empty", redisstate.ErrInvalidKey},
		{s.DeleteMetadata(ctx, ""), "key cannot be empty", redisstate.ErrInvalidKey},
		{s.Save(canceled, execID, &TaskConfig{}), "context canceled: context canceled", context.Canceled},
		{get(canceled, ""), "context canceled: context canceled", context.Canceled},
		{getMetadata(canceled, "k"), "context canceled: context canceled", context.Canceled},
	} {
		if test.err == nil || test.err.Error() != test.text || !errors.Is(test.err, test.is) {
			t.Errorf("got %v; want %s", test.err, test.text)
		}
	}
}

// numberCodec decodes numbers as json.Number.
type numberCodec struct{}

func (numberCodec) Marshal(v any) ([]byte, error) { return json.Marshal(v) }

func (numberCodec) Unmarshal(data []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d.Decode(v)
}

func TestConfigStore_uses_the_codec_of_the_store(t *testing.T) {
	t.Parallel()
	_, conn := newStore(t)
	options := redisstate.Options{Codec: numberCodec{}, Registerer: prometheus.NewRegistry()}
	store, err := redisstate.NewStore(conn.Client(), options)
	must(t, err)
	t.Cleanup(func() { _ = store.Close() })
	s := compozy.NewConfigStore(store, compozy.Options[TaskConfig]{})
	must(t, s.Save(t.Context(), execID, &TaskConfig{With: map[string]any{"n": 1}}))
	got, err := s.Get(t.Context(), execID)
	must(t, err)
	if n := got.With["n"]; n != json.Number("1") {
		t.Errorf("got %#v; want a json.Number", n)
	}
}

func TestConfigStore_errors_have_one_line_and_no_values(t *testing.T) {
	t.Parallel()
	const canary = "C4n4ry"
	store, conn := newStore(t)
	s := compozy.NewConfigStore(store, compozy.Options[TaskConfig]{})
	must(t, conn.Client().Set(t.Context(), "temporal-redis:config:bad", canary, time.Hour).Err())
	_, err := store.Set(t.Context(),
		redisstate.Entry{ID: "other", Value: map[string]any{"id": map[string]int{canary: 1}}},
		redisstate.Entry{ID: "below", Value: map[string]any{"env": map[string]any{canary: []string{canary}}}})
	must(t, err)
	_, bad := s.Get(t.Context(), "bad")
	_, other := s.Get(t.Context(), "other")
	_, below := s.Get(t.Context(), "below")
	for _, err := range []error{bad, other, below} {
		if !errors.Is(err, redisstate.ErrCorrupt) || errors.Is(err, compozy.ErrNotFound) ||
			!strings.HasPrefix(err.Error(), "failed to get config for taskExecID ") {
			t.Errorf("got %v; want ErrCorrupt with Compozy's text", err)
		}
	}
	_, hostile := s.Get(t.Context(), "a\nb\x1b")
	_, long := s.Get(t.Context(), strings.Repeat("x", 10_000))
	huge := s.Save(t.Context(), "huge", &TaskConfig{ID: strings.Repeat(canary, 1<<20)})
	if !errors.Is(hostile, compozy.ErrNotFound) || !errors.Is(long, redisstate.ErrInvalidKey) || !errors.Is(huge, redisstate.ErrTooLarge) {
		t.Errorf("got %v, %v, %v; want ErrNotFound, ErrInvalidKey, ErrTooLarge", hostile, long, huge)
	}
	must(t, conn.Close())
	away := s.Save(t.Context(), "away", &TaskConfig{ID: canary})
	for _, err := range []error{bad, other, below, hostile, long, huge, away} {
		if text := err.Error(); strings.Contains(text, canary) || strings.ContainsAny(text, "\n\x1b") || len(text) > 400 {
			t.Errorf("got %q; want one short line without the value", text)
		}
	}
}

func TestConfigStore_assigns_configs_to_workflows(t *testing.T) {
	t.Parallel()
	store, _ := newStore(t)
	s := compozy.NewConfigStore(store, compozy.Options[TaskConfig]{
		Workflow: func(id string, config *TaskConfig) string { return "run-of-" + id[:1] + config.ID },
		TTL:      time.Hour,
	})
	for _, id := range []string{"a1", "a2", "b1"} {
		must(t, s.Save(t.Context(), id, &TaskConfig{ID: "x"}))
	}
	seen := map[string]bool{}
	for key, err := range store.Scan(t.Context(), redisstate.Scope{Workflow: "run-of-ax"}) {
		must(t, err)
		seen[key.ID] = true
	}
	if len(seen) != 2 || !seen["a1"] || !seen["a2"] {
		t.Errorf("got %v; want a1 and a2", seen)
	}
}

func TestConfigStore_Close_leaves_the_store_open(t *testing.T) {
	t.Parallel()
	store, conn := newStore(t)
	s := compozy.NewConfigStore(store, compozy.Options[TaskConfig]{})
	other := compozy.NewConfigStore(store, compozy.Options[TaskConfig]{})
	must(t, s.Save(t.Context(), execID, &TaskConfig{ID: "a"}))
	for range 2 {
		must(t, s.Close())
	}
	if _, err := s.Get(t.Context(), execID); !errors.Is(err, redisstate.ErrClosed) {
		t.Errorf("after Close: got %v; want ErrClosed", err)
	}
	if got, err := other.Get(t.Context(), execID); err != nil || got.ID != "a" {
		t.Errorf("other adapter: got %+v, %v; want the config", got, err)
	}
	must(t, conn.Check(t.Context()))
}

func ExampleNewConfigStore() {
	ctx := context.Background()
	options := redisstate.Options{URL: "embedded://compozy", Registerer: prometheus.NewRegistry()}
	conn, err := redisstate.Connect(ctx, options)
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	store, err := redisstate.NewStore(conn.Client(), options)
	if err != nil {
		panic(err)
	}
	defer store.Close()

	configs := compozy.NewConfigStore(store, compozy.Options[TaskConfig]{})
	if err := configs.Save(ctx, "2xkF", &TaskConfig{ID: "greet"}); err != nil {
		panic(err)
	}
	config, err := configs.Get(ctx, "2xkF")
	fmt.Println(config.ID, err)
	_, err = configs.Get(ctx, "none")
	fmt.Println(err, errors.Is(err, compozy.ErrNotFound))
	// Output:
	// greet <nil>
	// config not found for taskExecID none true
}

func TestConfigStore_TTL_applies_to_configs_and_metadata(t *testing.T) {
	t.Parallel()
	store, conn := newStore(t)
	s := compozy.NewConfigStore(store, compozy.Options[TaskConfig]{TTL: 100 * time.Hour})
	must(t, s.Save(t.Context(), "mine", &TaskConfig{}))
	must(t, s.SaveMetadata(t.Context(), "mine", []byte("x")))
	keys := conn.Client().Keys(t.Context(), "*mine*").Val()
	if len(keys) != 2 {
		t.Fatalf("got the keys %v; want two", keys)
	}
	for _, key := range keys {
		if left := conn.Client().TTL(t.Context(), key).Val(); left < 99*time.Hour {
			t.Errorf("%s lives for %v; want 100h", key, left)
		}
	}
}
