package redisstate

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// parts is a state that counts its commits: Head counts all, and each part those that changed
// it.
type parts = Aggregate[int, int]

// rows is the database.
type rows struct {
	mu     sync.Mutex
	states map[string]parts
	loads  int
}

func newRows(ids ...string) *rows {
	r := &rows{states: map[string]parts{}}
	for _, id := range ids {
		r.write(id)
	}
	return r
}

func (r *rows) load(_ context.Context, id string) (parts, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.loads++
	state, known := r.states[id]
	if !known {
		return parts{}, fmt.Errorf("no row: %w", ErrNotFound)
	}
	return state, nil
}

// write commits the next version of a row.
func (r *rows) write(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	version := r.states[id].Head + 1
	r.states[id] = parts{Head: version, Parts: map[string]int{"x": version, "y": 1}}
}

// newCache returns a cache of the rows, with default options.
func (r *rows) newCache(t testing.TB, client redis.UniversalClient) *Cache[parts] {
	t.Helper()
	return cacheOf(t, client, CacheOptions[parts]{Load: r.load}, quiet())
}

func cacheOf(t testing.TB, client redis.UniversalClient, c CacheOptions[parts], o Options) *Cache[parts] {
	t.Helper()
	c.Kind = "workflow"
	cache, err := NewCache(client, c, o)
	must(t, err)
	cache.engine.Wait = time.Minute // a busy machine is not an outage
	t.Cleanup(func() { _ = cache.Close() })
	return cache
}

// read is what a test expects after it has read the state a.
type read struct {
	version    int // how often the row was written
	loadsSoFar int // from the database, by this read and all before it
}

// wantRead reads the state a through the cache.
func (r *rows) wantRead(t *testing.T, c *Cache[parts], want read) {
	t.Helper()
	got, err := c.Get(t.Context(), "a")
	wantParts := map[string]int{"x": want.version, "y": 1}
	if err != nil || got.Head != want.version || !maps.Equal(got.Parts, wantParts) || r.loads != want.loadsSoFar {
		t.Errorf("got %+v, %v after %d loads; want %+v", got, err, r.loads, want)
	}
}

func hitsOf(c *Cache[parts]) float64 {
	return testutil.ToFloat64(c.metrics.CacheHits.WithLabelValues(telemetry.CacheState))
}

// change writes the row a, and notifies the cache.
func (r *rows) change(t *testing.T, c *Cache[parts]) {
	t.Helper()
	changes := c.Changes()
	changes.Invalidate("a")
	err := changes.Commit(t.Context(), func(context.Context) error {
		r.write("a")
		return nil
	})
	if err != nil {
		t.Errorf("got %v for the change; want nil", err)
	}
}

// changeWith calls Cache.Change for the row a.
func changeWith(ctx context.Context, c *Cache[parts], commit func() error) error {
	return c.Change(ctx, []string{"a"}, func(context.Context) (map[string]parts, error) { return nil, commit() })
}
