//go:build integration && nightly

package redisstate

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestCluster_serves_configs_sessions_and_counters_while_their_slots_move(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	cluster := redistest.StartCluster(t)
	client := connectTo(t, cluster.URL())
	store := newStore(t, client, Options{NearCacheBytes: -1})
	counters, err := NewCounters(client, quiet())
	testinfra.Must(t, err)
	sessions, err := NewSessions(client, quiet())
	testinfra.Must(t, err)
	session, err := sessions.Open("run")
	testinfra.Must(t, err)

	var refs []Ref
	use := func() {
		refs = append(refs, save(t, store, Entry{ID: "a", Workflow: "w", Value: len(refs)})...)
		for _, ref := range refs {
			testinfra.Must(t, errorOf(store.Get(ctx, ref.Key())))
		}
		wantListed(t, store, "w", 1)
		testinfra.Must(t, session.Set(ctx, string(refs[len(refs)-1].Digest), 1))
		values, err := session.All(ctx)
		wantCount(t, len(refs))(len(values), err)
		n, err := counters.Incr(ctx, "uses", 1)
		wantCount(t, len(refs))(int(n), err)
	}
	use()
	for _, key := range []string{store.space.Config("a"), store.space.WorkflowIndex("w"), session.key, counters.space.Counters()} {
		slot, err := cluster.Slot(ctx, key)
		testinfra.Must(t, err)
		migration, err := cluster.BeginMigration(ctx, slot)
		testinfra.Must(t, err)
		use()
		wantCount(t, 1)(migration.Move(ctx, 1))
		use()
		testinfra.Must(t, migration.Finish(ctx))
		use()
	}
}
