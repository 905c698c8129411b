package redisstate

import (
	"bytes"
	"log/slog"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// Processes before 0.4.0 with NearCacheByKey rely on these messages.
func TestStore_announces_changed_configs(t *testing.T) {
	t.Parallel()
	saving := func(e Entry) func(*Store, Ref) (int, error) {
		return func(s *Store, _ Ref) (int, error) { return len(save(t, s, e)), nil }
	}
	for name, change := range map[string]func(*Store, Ref) (int, error){
		"other content":             saving(Entry{ID: "a", Value: 2}),
		"another workflow":          saving(Entry{ID: "a", Value: 1, Workflow: "w2"}),
		"deleted":                   func(s *Store, _ Ref) (int, error) { return s.Delete(t.Context(), ID("a")) },
		"deleted by its ref":        func(s *Store, ref Ref) (int, error) { return s.Delete(t.Context(), ref.Key()) },
		"deleted with its workflow": func(s *Store, _ Ref) (int, error) { return s.DeleteWorkflow(t.Context(), "w") },
	} {
		client := newClient(t, newServer(t))
		s := newStore(t, client, quiet())
		ref := save(t, s, Entry{ID: "a", Value: 1, Workflow: "w"})[0]
		listener := client.Subscribe(t.Context(), "temporal-redis:invalidate")
		t.Cleanup(func() { _ = listener.Close() })
		if _, err := listener.Receive(t.Context()); err != nil { // the confirmation
			t.Fatal(err)
		}
		wantCount(t, 1)(change(s, ref))
		got, err := listener.ReceiveTimeout(t.Context(), 20*time.Second)
		if message, _ := got.(*redis.Message); err != nil || message.Payload != "{temporal-redis:config:a}" {
			t.Errorf("%s: got %v, %v; want the key in braces", name, got, err)
		}
	}
}

// denyInvalidations replies like Redis to a user who may not publish.
func denyInvalidations(cmds []redis.Cmder) error {
	if cmds[0].Name() == "publish" {
		return replyError("NOPERM this user has no permissions to access the channel used as argument")
	}
	return nil
}

// A user who may not publish can still write. The store logs that once.
func TestStore_writes_without_permission_to_publish(t *testing.T) {
	t.Parallel()
	client := newClient(t, newServer(t))
	client.AddHook(hook{before: denyInvalidations})
	var log bytes.Buffer
	s := newStore(t, client, Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	for i := range 3 {
		save(t, s, Entry{ID: "a", Value: i, Workflow: "w"})
	}
	wantCount(t, 1)(s.Delete(t.Context(), ID("a")))
	if n := bytes.Count(log.Bytes(), []byte("not allowed to publish")); n != 1 {
		t.Errorf("got %d messages; want 1: %s", n, &log)
	}
}
