package jsonvalue

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// Numbers become a float64 if it holds them exactly. Others become a json.Number with all
// digits.
func TestUnmarshal_keeps_every_digit(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]any{
		"1": 1.0, "-0": 0.0, "0.00": 0.0, "1.10": 1.1, "0.1": 0.1, "1e21": 1e21, "-2.5E-3": -2.5e-3,
		"9007199254740992":    9007199254740992.0,
		"9007199254740994":    9007199254740994.0,
		"1000000000000000000": 1e18,
		"0.10000000000000001": 0.1, // how %.17g prints 0.1
		"123456789012345":     123456789012345.0,

		"9007199254740993":           json.Number("9007199254740993"),
		"-9007199254740993":          json.Number("-9007199254740993"),
		"12345678901234567890":       json.Number("12345678901234567890"),
		"9223372036854775807":        json.Number("9223372036854775807"),
		"9223372036854775808":        json.Number("9223372036854775808"), // a float64, which JSON prints with other digits
		"9223372036854775000":        json.Number("9223372036854775000"), // how JSON prints a float64 with other digits
		"-1541815603606036480":       json.Number("-1541815603606036480"),
		"1000000000000000000000":     json.Number("1000000000000000000000"), // JSON prints the float64 with an exponent
		"3.14159265358979323846":     json.Number("3.14159265358979323846"),
		"12345678901234567.25":       json.Number("12345678901234567.25"),
		"1.2345678901234567890e3":    json.Number("1.2345678901234567890e3"),
		"0.000001234567890123456789": json.Number("0.000001234567890123456789"),
	} {
		data := []byte(`{"n":` + text + `,"in":[{"n":` + text + `}]}`)
		var whole map[string]any
		if err := Unmarshal(data, &whole); err != nil {
			t.Fatal(err)
		}
		if wanted := (map[string]any{"n": want, "in": []any{map[string]any{"n": want}}}); !reflect.DeepEqual(whole, wanted) {
			t.Errorf("%s in a map: got %#v; want %#v", text, whole, wanted)
		}
		type part struct {
			N any `json:"n"`
		}
		var typed struct {
			part
			In []*part `json:"in"`
		}
		err := Unmarshal(data, &typed)
		if err != nil || !reflect.DeepEqual(typed.N, want) || !reflect.DeepEqual(typed.In[0].N, want) {
			t.Errorf("%s in a struct: got %+v, %v; want %#v", text, typed, err, want)
		}
	}
}

func TestUnmarshal_into_a_non_empty_value_keeps_every_digit(t *testing.T) {
	t.Parallel()
	data := []byte(`{"id":9007199254740993,"ref":{"id":9007199254740993},"own":9007199254740993}`)
	type node struct {
		ID    any            `json:"id"`
		Ref   map[string]any `json:"ref"`
		Own   json.Number    `json:"own"`
		Other any            `json:"other"`
		Self  *node          `json:"-"`
	}
	n := node{Ref: map[string]any{"before": 1.5}, Other: 2.5}
	n.Self = &n
	if err := Unmarshal(data, &n); err != nil {
		t.Fatal(err)
	}
	const want = json.Number("9007199254740993")
	if n.ID != want || n.Ref["id"] != want || n.Own != want || n.Ref["before"] != 1.5 || n.Other != 2.5 {
		t.Errorf("got %#v; want %s in ID, Ref and Own, and the rest unchanged", n, want)
	}
}

// ownNumber decodes itself, and always keeps the text of the number.
type ownNumber struct{ Value any }

func (n *ownNumber) UnmarshalJSON(text []byte) error {
	n.Value = json.Number(text)
	return nil
}

func TestUnmarshal_of_a_long_number_leaves_the_other_fields_alone(t *testing.T) {
	t.Parallel()
	type fields struct {
		Long, Null any
		Pointer    *int
		Own        ownNumber
	}
	var got fields
	err := Unmarshal([]byte(`{"Long":9007199254740993,"Null":null,"Pointer":null,"Own":1}`), &got)
	if want := (fields{Long: json.Number("9007199254740993"), Own: ownNumber{json.Number("1")}}); err != nil || got != want {
		t.Errorf("got %#v, %v; want %#v", got, err, want)
	}
}

func TestUnmarshal_of_a_long_number_keeps_a_default_that_is_a_struct_in_an_interface(t *testing.T) {
	t.Parallel()
	preset := struct{ Value any }{json.Number("1")}
	got := map[string]any{"preset": preset}
	err := Unmarshal([]byte(`{"long":9007199254740993}`), &got)
	if err != nil || got["preset"] != preset || got["long"] != json.Number("9007199254740993") {
		t.Errorf("got %#v, %v; want the default and the long number", got, err)
	}
}

func TestUnmarshal_of_a_long_number_skips_an_embedded_map_that_is_not_exported(t *testing.T) {
	t.Parallel()
	type labels map[string]string
	got := struct {
		labels
		ID int64
	}{labels: labels{"team": "search"}}
	if err := Unmarshal([]byte(`{"ID":9007199254740993}`), &got); err != nil || got.ID != 9007199254740993 || got.labels["team"] != "search" {
		t.Errorf("got %#v, %v; want the long number and the default", got, err)
	}
}

func TestUnmarshal_finds_a_long_number_at_every_position(t *testing.T) {
	t.Parallel()
	const id = "9007199254740993"
	for padding := range 40 {
		for _, text := range []string{
			strings.Repeat(" ", padding) + id,
			"[" + strings.Repeat("1,", padding) + id + "]",
			`["` + strings.Repeat("1", padding) + `",` + "\n" + id + "]",
		} {
			var got any
			if err := Unmarshal([]byte(text), &got); err != nil || !strings.Contains(fmt.Sprint(got), id) {
				t.Errorf("%s: got %v, %v; want every digit", text, got, err)
			}
		}
	}
}
