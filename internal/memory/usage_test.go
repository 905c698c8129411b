package memory

import "testing"

func TestParse(t *testing.T) {
	t.Parallel()
	const fallback = 500
	for info, want := range map[string]Usage{
		"used_memory:90\r\nmem_not_counted_for_evict:10\r\nmaxmemory:100\r\nmaxmemory_policy:noeviction\r\n": {Used: 80, Limit: 100},
		"used_memory:90\r\nmaxmemory:0\r\nmaxmemory_policy:volatile-lru\r\n":                                 {Used: 90, Limit: fallback, Evicts: true},
		"# Memory\r\nused_memory:90\r\n": {Used: 90, Limit: fallback},
		"# Memory\r\n":                   {},
	} {
		if got := ParseUsage(info, fallback); got != want {
			t.Errorf("%q: got %+v; want %+v", info, got, want)
		}
	}
}

func TestParseSize(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int64{"0": 0, "1048576": 1 << 20, "512mb": 512 << 20, "2G": 2e9, "1.5 GiB": 3 << 29} {
		if got, err := ParseSize(text); got != want || err != nil {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "gb", "-1gb", "80%", "1,5gb", "2 lots", "NaN", "1e30"} {
		if got, err := ParseSize(text); err == nil {
			t.Errorf("%q: got %d; want an error", text, got)
		}
	}
}
