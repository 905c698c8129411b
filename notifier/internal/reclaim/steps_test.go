package reclaim

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/memory"
)

func TestSteps_shorten_a_stream_while_it_grows_and_pack_it_afterwards(t *testing.T) {
	t.Parallel()
	var unused struct{ Logs }
	for _, isStreaming := range []bool{true, false} {
		log := Log{Ended: true, Streaming: isStreaming, Entries: 500, EntryBytes: 100, Bytes: 50_000}
		shortens := shortenStep(unused).frees(log) > 0
		packs := compactStep(unused, memory.Usage{Limit: 1 << 30}).frees(log) > 0
		if shortens != isStreaming || packs == isStreaming {
			t.Errorf("%+v: shortened: %t, packed: %t", log, shortens, packs)
		}
	}
}
