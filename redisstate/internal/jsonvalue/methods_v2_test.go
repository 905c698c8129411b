//go:build goexperiment.jsonv2

package jsonvalue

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
