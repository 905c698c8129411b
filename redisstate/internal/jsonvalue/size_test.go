package jsonvalue

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/compozy/temporal-redis/redisstate/internal/canonicaljson"
)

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
		if got := MinSize(v, math.MaxInt); err != nil || got > canonicaljson.Size(text) {
			t.Errorf("%s: got %d, %v; want at most %d", text, got, err, canonicaljson.Size(text))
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
