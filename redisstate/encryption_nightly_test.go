//go:build integration && nightly

package redisstate

import (
	"context"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestSource_replaces_an_unencrypted_config_on_a_Cluster(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.URL, o.Namespace = redistest.SharedCluster(t).URL(), t.Name()
	conn, err := Connect(t.Context(), o)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	entry := Entry{ID: "id", Workflow: "wf", Value: 1}
	ref := save(t, newStore(t, conn.Client(), o), entry)[0]

	o.Keys, o.RequireEncryption = ringWithIDs(t, "a"), true
	withoutSource := newStore(t, conn.Client(), o)
	o.Source = SourceFunc(func(context.Context, Key) (Entry, error) { return entry, nil })
	must(t, errorOf(newStore(t, conn.Client(), o).Get(t.Context(), ref.Key())))
	must(t, errorOf(withoutSource.Get(t.Context(), ID("id"))))
}
