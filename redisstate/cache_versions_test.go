package redisstate

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestCache_types_share_invalidations_but_no_states(t *testing.T) {
	t.Parallel()
	type withField struct {
		Head    int
		Parts   map[string]int
		Blocked bool
	}
	client, r := newClient(t, newServer(t)), newRows("a")
	older := r.newCache(t, client)
	newer, err := NewCache(client, CacheOptions[withField]{Kind: older.engine.Kind, Load: func(ctx context.Context, id string) (withField, error) {
		row, err := r.load(ctx, id)
		return withField{Head: row.Head, Blocked: true}, err
	}}, quiet())
	must(t, err)
	newer.engine.Wait = time.Minute // a busy machine is not an outage
	wantNewer := func(want read) {
		t.Helper()
		if got, err := newer.Get(t.Context(), "a"); err != nil || !got.Blocked || got.Head != want.version || r.loads != want.loadsSoFar {
			t.Errorf("got %+v, %v after %d loads; want the new field, and %+v", got, err, r.loads, want)
		}
	}

	r.wantRead(t, older, read{version: 1, loadsSoFar: 1})
	wantNewer(read{version: 1, loadsSoFar: 2})
	wantNewer(read{version: 1, loadsSoFar: 2})
	r.change(t, older)
	wantNewer(read{version: 2, loadsSoFar: 3})
	r.wantRead(t, older, read{version: 2, loadsSoFar: 4})
	r.write("a")
	must(t, newer.Invalidate(t.Context(), "a"))
	r.wantRead(t, older, read{version: 3, loadsSoFar: 5})
}

// 1.0.2 stores a state after its guard, CacheOptions.Version and a colon, and has not checked it against its copy.
func TestCache_shares_guards_but_no_states_with_release_1_0_2(t *testing.T) {
	t.Parallel()
	const state, guard = "temporal-redis:state:workflow:{a}", "temporal-redis:guard:workflow:{a}"
	for _, version := range []string{"", "v2"} {
		server, r := newServer(t), newRows("a")
		c := cacheOf(t, newClient(t, server), CacheOptions[parts]{Load: r.load, Version: version}, quiet())
		prefix := "GUARD" + version + ":"
		must(t, server.Set(guard, "GUARD"))
		must(t, server.Set(state, prefix+string(c.envelope.Seal("", "", []byte(`{"Head":7}`)))))

		r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
		r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
		if stored, _ := server.Get(state); strings.HasPrefix(stored, prefix) {
			t.Errorf("1.0.2 would take %q for a state of its own", stored)
		}

		r.write("a")
		server.Del(guard) // as its changes do
		r.wantRead(t, c, read{version: 2, loadsSoFar: 2})
		r.change(t, c)
		if server.Exists(guard) || server.Exists(state) {
			t.Error("a change has left the guard or the state that 1.0.2 reads")
		}
	}
}
