package redisstate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// allTypes has one value of each type that uses Redis, all on one client.
type allTypes struct {
	store    *Store
	sessions *Sessions
	session  *Session
	counters *Counters
}

func newAllTypes(t *testing.T, client redis.UniversalClient) allTypes {
	t.Helper()
	sessions := newSessions(t, client, quiet())
	store := newStore(t, client, quiet())
	return allTypes{store, sessions, openSession(t, sessions, "execution"), newCounters(t, client)}
}

func (e allTypes) operations() map[string]func(ctx context.Context) error {
	store, session, counters, pinned := e.store, e.session, e.counters, Key{"a", toDigest(sum{})}
	return map[string]func(ctx context.Context) error{
		"Get": func(ctx context.Context) error {
			_, err := store.Get(ctx, ID("a"))
			return err
		},
		"Get, ref": func(ctx context.Context) error {
			_, err := store.Get(ctx, pinned)
			return err
		},
		"GetMany": func(ctx context.Context) error {
			_, err := store.GetMany(ctx, ID("a"), ID("b"), pinned)
			return err
		},
		"Set": func(ctx context.Context) error {
			_, err := store.Set(ctx, Entry{ID: "a", Value: 1, Workflow: "w"}, Entry{ID: "b", Value: 2})
			return err
		},
		"Delete": func(ctx context.Context) error {
			_, err := store.Delete(ctx, ID("a"), pinned)
			return err
		},
		"TTL": func(ctx context.Context) error {
			_, err := store.TTL(ctx, ID("a"))
			return err
		},
		"TTL, ref": func(ctx context.Context) error {
			_, err := store.TTL(ctx, pinned)
			return err
		},
		"Extend": func(ctx context.Context) error {
			_, err := store.Extend(ctx, time.Hour, ID("a"), pinned)
			return err
		},
		"Count": func(ctx context.Context) error {
			_, err := store.Count(ctx, Scope{Workflow: "w"})
			return err
		},
		"Count, all": func(ctx context.Context) error {
			_, err := store.Count(ctx, Scope{})
			return err
		},
		"Scan": func(ctx context.Context) error {
			for _, err := range store.Scan(ctx, Scope{Workflow: "w"}) {
				return err
			}
			return nil
		},
		"ExtendWorkflow": func(ctx context.Context) error {
			_, err := store.ExtendWorkflow(ctx, "w", time.Hour)
			return err
		},
		"DeleteWorkflow": func(ctx context.Context) error {
			_, err := store.DeleteWorkflow(ctx, "w")
			return err
		},
		"SetMetadata": func(ctx context.Context) error { return store.SetMetadata(ctx, "m", []byte("x"), time.Hour) },
		"Metadata": func(ctx context.Context) error {
			_, err := store.Metadata(ctx, "m")
			return err
		},
		"DeleteMetadata": func(ctx context.Context) error {
			_, err := store.DeleteMetadata(ctx, "m", "n")
			return err
		},
		"Session.Get": func(ctx context.Context) error {
			_, err := session.Get(ctx, "v")
			return err
		},
		"Session.All": func(ctx context.Context) error {
			_, err := session.All(ctx)
			return err
		},
		"Session.Set":    func(ctx context.Context) error { return session.Set(ctx, "v", 1) },
		"Session.Delete": func(ctx context.Context) error { return session.Delete(ctx, "v") },
		"Session.Drop":   func(ctx context.Context) error { return session.Drop(ctx) },
		"Counters.Incr": func(ctx context.Context) error {
			_, err := counters.Incr(ctx, "n", 1)
			return err
		},
		"Counters.Set": func(ctx context.Context) error { return counters.SetGauge(ctx, "g", 1) },
		"Counters.Add": func(ctx context.Context) error {
			_, err := counters.AddGauge(ctx, "g", 1)
			return err
		},
		"Counters.Delete": func(ctx context.Context) error { return counters.Delete(ctx, "n", "g") },
		"Snapshot": func(ctx context.Context) error {
			_, err := counters.Snapshot(ctx)
			return err
		},
	}
}

// newDeniedClient returns a client with a wrong password. go-redis then returns pipelines whose
// commands have neither an error nor a value. Callers must not take that for a reply.
func newDeniedClient(t *testing.T) redis.UniversalClient {
	t.Helper()
	server := newServer(t)
	server.RequireAuth("C4n4ry")
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), Password: "old", ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func TestEveryOperation_returns_the_class_of_an_error(t *testing.T) {
	t.Parallel()
	working := func(t *testing.T) redis.UniversalClient { return newClient(t, newServer(t)) }
	replies := func(reply string) func(*testing.T, allTypes) {
		return func(_ *testing.T, e allTypes) {
			e.store.client.AddHook(hook{before: func([]redis.Cmder) error { return replyError(reply) }})
		}
	}
	for name, test := range map[string]struct {
		client func(t *testing.T) redis.UniversalClient
		then   func(t *testing.T, e allTypes)
		want   error
	}{
		"wrong password":    {client: newDeniedClient, want: ErrDenied},
		"no permission":     {working, replies("NOPERM this user has no permissions to run the 'get' command"), ErrDenied},
		"no server":         {client: func(t *testing.T) redis.UniversalClient { return newDeadClient(t) }, want: ErrUnavailable},
		"loading":           {working, replies(string(errLoading)), ErrUnavailable},
		"out of memory":     {working, replies("OOM command not allowed when used memory > 'maxmemory'."), ErrUnavailable},
		"read-only replica": {working, replies("READONLY You can't write against a read only replica."), ErrUnavailable},
		"Cluster node":      {working, replies("MOVED 866 h:1"), ErrUnavailable}, // this client does not follow MOVED
		"too many clients":  {working, replies("ERR max number of clients reached"), ErrUnavailable},
		"closed client":     {working, func(_ *testing.T, e allTypes) { _ = e.store.client.Close() }, ErrClosed},
		"closed store, sessions and counters": {working, func(t *testing.T, e allTypes) {
			for range 2 {
				if err := errors.Join(e.store.Close(), e.sessions.Close(), e.counters.Close()); err != nil {
					t.Error(err)
				}
			}
			if err := e.store.client.Ping(t.Context()).Err(); err != nil {
				t.Errorf("got %v from the client after Close; want nil", err)
			}
		}, ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := newAllTypes(t, test.client(t))
			if test.then != nil {
				test.then(t, all)
			}
			for operation, do := range all.operations() {
				err := do(t.Context())
				for _, class := range []error{ErrDenied, ErrUnavailable, ErrClosed} {
					if errors.Is(err, class) != errors.Is(test.want, class) {
						t.Errorf("%s: got %v; want %v", operation, err, test.want)
					}
				}
				if name == "Cluster node" && !strings.Contains(err.Error(), "redis+cluster://") {
					t.Errorf("%s: got %v; want the remedy redis+cluster://", operation, err)
				}
			}
		})
	}
}

func TestNotFound_names_the_remedy(t *testing.T) {
	t.Parallel()
	client := newClient(t, newServer(t))
	plain := newStore(t, client, quiet())
	source := SourceFunc(func(_ context.Context, key Key) (Entry, error) {
		if key.ID == "none" {
			return Entry{}, fmt.Errorf("no row: %w", ErrNotFound)
		}
		return Entry{Value: 2}, nil
	})
	sourced := newStore(t, client, Options{Source: source})
	_, get := plain.Get(t.Context(), ID("none"))
	_, life := plain.TTL(t.Context(), ID("none"))
	_, neither := sourced.Get(t.Context(), ID("none"))
	_, other := sourced.Get(t.Context(), Key{"a", toDigest(sum{})})
	for err, remedy := range map[error]string{
		get: "set Options.Source", life: "set Options.Source", neither: "Options.Source does not have it", other: "Source has other content",
	} {
		wantError(t, remedy, err, ErrNotFound)
		if text := err.Error(); !strings.Contains(text, remedy) || !strings.Contains(text, "Options.TTL") || !strings.Contains(text, "config") {
			t.Errorf("got %v; want it with %q", err, remedy)
		}
	}
}

func TestEveryOperation_returns_when_its_context_is_canceled(t *testing.T) {
	t.Parallel()
	all := newAllTypes(t, newClient(t, newServer(t)))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for operation, do := range all.operations() {
		err := do(ctx)
		if !errors.Is(err, context.Canceled) || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("%s: got %v; want context.Canceled", operation, err)
		}
	}
	if values, err := all.session.All(t.Context()); err != nil || len(values) != 0 {
		t.Errorf("got %d session values, %v; want 0", len(values), err)
	}
	if now, err := all.counters.Snapshot(t.Context()); err != nil || len(now.Counters)+len(now.Gauges) != 0 {
		t.Errorf("got the counters %v, %v; want none", now, err)
	}
}
