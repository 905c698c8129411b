//go:build go1.27 && goexperiment.jsonv2

package canonicaljson

import (
	"encoding/json/jsontext"
	"reflect"
	"testing"
)

type onlyAppended int

func (onlyAppended) AppendText(b []byte) ([]byte, error) { return append(b, "text"...), nil }

type onlyStreamed int

func (onlyStreamed) MarshalJSONTo(e *jsontext.Encoder) error { return e.WriteToken(jsontext.True) }

func TestReadsBack_knows_the_methods_of_json_v2(t *testing.T) {
	t.Parallel()
	for _, value := range []any{onlyAppended(1), onlyStreamed(1)} {
		if ReadsBack(reflect.TypeOf(value)) {
			t.Errorf("%T counts as readable", value)
		}
	}
}

var globalLists = map[string][]int{"a": make([]int, 1, 8)}

type withGlobalLists struct{ Lists map[string][]int }

func (w *withGlobalLists) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	w.Lists = globalLists
	return d.SkipValue()
}

func TestClip_leaves_a_global_of_UnmarshalJSONFrom_alone(t *testing.T) {
	t.Parallel()
	decode := func(v any) error { return Unmarshal([]byte("{}"), v) }
	var v withGlobalLists
	if err := decode(&v); err != nil {
		t.Fatal(err)
	}
	Clip(&v, true, decode)
	if cap(globalLists["a"]) != 8 {
		t.Error("it has written to the global map")
	}
}
