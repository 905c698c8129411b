package limitadmin

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/compozy/temporal-redis/internal/limits"
)

func TestParseReport_finds_each_name_as_a_full_decoding_does(t *testing.T) {
	t.Parallel()
	names := []string{"!", `!},"limit:a`, `,"limits":`, "<€>", "a", "ab", `z\`}
	whole := limits.Report{Process: `p,"limits":`, Limits: make(map[string]limits.Usage)}
	for i, name := range names {
		whole.Limits[namedID(name).String()] = limits.Usage{Waiters: i, Identities: []string{"limit:ab"}}
	}
	text, _ := json.Marshal(whole)
	for _, name := range names {
		id := namedID(name)
		want := whole
		want.Limits = map[string]limits.Usage{id.String(): whole.Limits[id.String()]}
		if got, ok := parseReport(string(text), []limits.ID{id, namedID("missing")}); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %t; want %+v", name, got, ok, want)
		}
	}
}
