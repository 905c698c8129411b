package canonicaljson

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
)

func FuzzSize(f *testing.F) {
	for _, text := range []string{
		" {\"a b\" : [1,\t2]}\n", `"\" \\ \/ \n"`, `"\u0041\u00e9\u20ac\ud83d\ude00"`, `"\ud83d\u0041\ud83d"`, `"\u000a\u0022\u0001\u0008"`,
		`"\`, `"\u12`, `"\ud83d\u`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got := Size(text)
		if canonical, err := Of(text); got > len(text) || err == nil && got != len(canonical) {
			t.Errorf("%q: got %d; want the length of %q", text, got, canonical)
		}
	})
}

type (
	short      string
	alwaysZero struct{ Text string }
)

func (short) MarshalText() ([]byte, error) { return nil, nil }
func (alwaysZero) IsZero() bool            { return true }

func TestMinSize_counts_nothing_that_Marshal_leaves_out(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 100)
	type inner struct{ Text string }
	type row struct {
		inner
		Text    string
		Omitted string     `json:"-"`
		Zero    alwaysZero `json:",omitzero"`
		Empty   []int      `json:",omitempty"`
		Renamed string     `json:"Loser"`
		Loser   string
		hidden  string
	}
	for _, v := range []any{
		nil, 0, "", long, json.Number("1"), []byte(long), []int{}, [2]int{1, 2}, map[string]any{}, []any{nil, map[string]any{"a": nil}},
		map[int]*int{1: new(1)}, map[short]int{"a": 1}, []any{1, true}, map[string]short{"a": short(long)}, []json.RawMessage{nil, []byte(`[ 1,   "\u0041"   ]`)}, time.Now(),
		&struct{ A, B int }{A: 1}, struct{ *inner }{}, struct{ *inner }{&inner{long}}, structpb.NewBoolValue(true),
		row{inner: inner{long}, Omitted: long, Zero: alwaysZero{long}, Empty: []int{}, Loser: long, hidden: long},
	} {
		text, err := Marshal(v)
		if got := MinSize(v, math.MaxInt); err != nil || got > Size(text) {
			t.Errorf("%s: got %d, %v; want at most %d", text, got, err, Size(text))
		}
	}
}

func TestMinSize_leaves_a_cycle_to_Marshal(t *testing.T) {
	t.Parallel()
	cyclic := map[string]any{}
	cyclic["a"], cyclic["b"] = cyclic, &cyclic
	if got := MinSize(cyclic, math.MaxInt); got != 0 {
		t.Errorf("got %d; want 0", got)
	}
}
