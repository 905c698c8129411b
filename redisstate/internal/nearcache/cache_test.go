package nearcache

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/maypok86/otter/v2"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

// config has this many bytes of JSON.
type config int

func (c config) Size() int { return int(c) }

func newCache(tb testing.TB, bytes int64) *Cache[config] {
	tb.Helper()
	tel, err := telemetry.New(telemetry.Config{Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		tb.Fatal(err)
	}
	c, err := New[config](bytes, tel.Metrics)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	return c
}

func TestCache_stays_within_its_size(t *testing.T) {
	t.Parallel()
	const maxBytes = 100 << 10
	c := newCache(t, maxBytes)
	for i := range 200 {
		c.Add(Key{fmt.Sprint(i), "digest"}, config(4000))
	}
	entries := c.entries.(*otter.Cache[Key, config])
	entries.CleanUp()
	if kept := entries.WeightedSize(); kept > maxBytes || kept == 0 {
		t.Fatalf("got %d bytes; want 1 to %d", kept, maxBytes)
	}
}

// BenchmarkAdd measures what the near cache adds to Store.Set, with a full cache.
func BenchmarkAdd(b *testing.B) {
	c := newCache(b, 1<<20)
	ids := make([]string, 1<<14)
	for i := range ids {
		ids[i] = fmt.Sprintf("task-%05d", i)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		c.Add(Key{ids[i%len(ids)], "digest"}, config(2048))
	}
}
