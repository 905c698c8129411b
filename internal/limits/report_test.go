package limits

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestParseReport_finds_each_name_as_a_full_decoding_does(t *testing.T) {
	t.Parallel()
	names := []string{"!", `!},"limit:a`, `,"limits":`, "<€>", "a", "ab", `z\`}
	whole := report{Process: `p,"limits":`, Limits: make(map[string]usage)}
	for i, name := range names {
		whole.Limits[namedID(name).String()] = usage{Waiters: i, Identities: []string{"limit:ab"}}
	}
	text, _ := json.Marshal(whole)
	for _, name := range names {
		id := namedID(name)
		want := whole
		want.Limits = map[string]usage{id.String(): whole.Limits[id.String()]}
		if got, ok := parseReport(string(text), []ID{id, namedID("missing")}); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %t; want %+v", name, got, ok, want)
		}
	}
}
