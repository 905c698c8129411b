package canonicaljson

import (
	"math/big"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
)

func TestOmittedField_names_only_fields_whose_content_is_lost(t *testing.T) {
	t.Parallel()
	type money struct{ cents int }
	type row struct {
		Blocked bool `json:"-"`
		Totals  map[string][]*money
		Extra   any
		At      time.Time
		Big     *big.Int
		Message *durationpb.Duration
		seen    map[string]bool
		notes   []string
	}
	message := durationpb.New(time.Second)
	message.ProtoReflect() // sets an unexported field
	for name, test := range map[string]struct {
		row  row
		want string
	}{
		"empty fields":                   {row: row{Totals: map[string][]*money{"a": {{}, nil}}, notes: []string{}}},
		"types that marshal themselves":  {row: row{At: time.Now(), Big: big.NewInt(7), Extra: time.Now()}},
		"a marshaler on the pointer":     {row: row{Extra: big.NewInt(7)}},
		"a marshaler that is not called": {row: row{Extra: *big.NewInt(7)}, want: "Int.abs"},
		"a protobuf message":             {row: row{Message: message}},
		"an empty unexported map":        {row: row{seen: map[string]bool{}}},
		"an unexported slice":            {row: row{notes: []string{"a"}}, want: "row.notes"},
		"a tag":                          {row: row{Blocked: true}, want: "row.Blocked"},
		"a second element in a map":      {row: row{Totals: map[string][]*money{"secret": {{}, {cents: 1}}}}, want: "money.cents"},
		"structs in an interface":        {row: row{Extra: []money{{cents: 1}}}, want: "money.cents"},
	} {
		text, err := Marshal(test.row)
		var decoded row
		if err != nil || Unmarshal(text, &decoded) != nil {
			t.Fatalf("%s: cannot encode and decode it: %v", name, err)
		}
		if got := OmittedField(test.row, decoded); got != test.want {
			t.Errorf("%s: got %q; want %q", name, got, test.want)
		}
	}
}

func TestOmittedField_ignores_a_field_that_decoding_has_restored(t *testing.T) {
	t.Parallel()
	restored := []struct{ cents int }{{cents: 1}}
	if got := OmittedField(restored, restored); got != "" {
		t.Errorf("got %q; want no field", got)
	}
}

func TestOmittedField_ends_in_a_cyclic_value(t *testing.T) {
	t.Parallel()
	loop := new(node)
	loop.In = loop
	if got := OmittedField(loop, loop); got != "" {
		t.Errorf("got %q; want no field", got)
	}
}
