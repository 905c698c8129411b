package apirequest

import (
	"bytes"
	"encoding/json"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"
)

func TestScan_finds_what_a_JSON_decoder_finds(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		tricky := rapid.Custom(func(t *rapid.T) string {
			padding := rapid.SampledFrom([]int{0, 16<<10 - 40}).Draw(t, "padding") + rapid.IntRange(0, 40).Draw(t, "more")
			return strings.Repeat(" ", padding) + rapid.StringMatching(`("|\\|model|:|\{|\]|é|7){0,12}`).Draw(t, "text")
		})
		want := Body{
			hasPrompt: true,
			model:     rapid.StringMatching(`[a-z0-9.:/-]{1,40}`).Draw(t, "model"),
			MaxOutput: float64(rapid.IntRange(0, 200_000).Draw(t, "max")),
		}
		nested := map[string]any{"model": "nested", "max_tokens": 1, "text": tricky.Draw(t, "nested")}
		object := map[string]any{
			"a": tricky.Draw(t, "before"), "messages": []any{"model", nested, 5, true}, "model": want.model, "z": nested,
			rapid.SampledFrom([]string{"max_tokens", "max_completion_tokens", "max_output_tokens"}).Draw(t, "key"): want.MaxOutput,
		}
		indented, _ := json.MarshalIndent(object, "", "\t")
		got := ScanBody(iotest.HalfReader(bytes.NewReader(indented)))
		compact, _ := json.Marshal(object)
		want.TextBytes = int64(len(compact))
		if got != want {
			t.Fatalf("got %+v; want %+v", got, want)
		}
	})
}

// spaces is a reader that returns an endless text.
type spaces struct{}

func (spaces) Read(p []byte) (int, error) { return copy(p, strings.Repeat(" ", 128)), nil }

// This test is not parallel, because it counts the allocations of the whole process.
func TestScan_holds_no_large_body_in_memory(t *testing.T) {
	const size = 64 << 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	got := ScanBody(io.MultiReader(strings.NewReader(`{"text":"`), io.LimitReader(spaces{}, size), strings.NewReader(`","model":"last"}`)))
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; got.model != "last" || got.TextBytes < size || allocated > 1<<20 {
		t.Errorf("got %+v with %d bytes allocated; want the model, and less than 1 MiB", got, allocated)
	}
}
