package redisstate

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

type withList struct{ List []int }

// cyclic points to itself once it is decoded.
type cyclic struct {
	Self *cyclic
	Ring []cyclic
	Live *withList `json:"-"`
	List []int
}

func (c *cyclic) UnmarshalJSON(text []byte) error {
	c.Self, c.Ring, c.Live = c, make([]cyclic, 1), &withList{make([]int, 0, 1)}
	c.Ring[0].Ring = c.Ring
	return json.Unmarshal(text, &c.List)
}

func spare[E any](s []E) int { return cap(s) - len(s) }

func TestDecode_leaves_no_capacity_that_append_could_share(t *testing.T) {
	t.Parallel()
	type everything struct {
		withList
		Nested  [][]int
		Pointer *withList
		Map     map[string]withList
		Array   [2][]int
		Any     any
		Raw     json.RawMessage
		Cyclic  *cyclic
	}
	text := `{"List":#,"Nested":[#,#,#],"Pointer":{"List":#},"Map":{"a":{"List":#}},"Array":[#,#],"Any":{"a":[#,#,#]},"Raw":#,"Cyclic":#}`
	config, err := NewConfig("a", "", []byte(strings.ReplaceAll(text, "#", "[1,2,3]")))
	must(t, err)
	v, err := Decode[everything](config)
	must(t, err)

	if spare(v.Cyclic.Live.List) == 0 {
		t.Error("Decode has changed an object that is no part of the JSON")
	}
	inAny := v.Any.(map[string]any)["a"].([]any)
	for name, got := range map[string]int{
		"embedded": spare(v.List), "outer": spare(v.Nested), "inner": spare(v.Nested[2]), "pointer": spare(v.Pointer.List),
		"map": spare(v.Map["a"].List), "array": spare(v.Array[1]), "outer any": spare(inAny), "inner any": spare(inAny[2].([]any)),
		"raw": spare(v.Raw), "cyclic": spare(v.Cyclic.List),
	} {
		if got != 0 {
			t.Errorf("%s: got room for %d more elements", name, got)
		}
	}
}

// tools is a program's registry. Each of its slices has spare capacity.
var tools = map[string]*withList{"a": {make([]int, 0, 1)}, "b": {make([]int, 0, 1)}, "c": {make([]int, 0, 1)}}

var schema = map[string]any{"required": make([]any, 0, 1)}

// toolbox refers to global values, in random order, and has a value of its own.
type toolbox struct {
	Tools  []*withList
	Schema any
	Own    map[string]*withList
}

func (b *toolbox) UnmarshalJSON(text []byte) error {
	b.Tools, b.Schema = slices.Collect(maps.Values(tools)), schema
	return json.Unmarshal(text, &b.Own)
}

// decodingCodec is a program's codec.
type decodingCodec struct {
	stdCodec
	after func(v any)
}

func (c decodingCodec) Unmarshal(data []byte, v any) error {
	defer c.after(v)
	return json.Unmarshal(data, v)
}

func decodeWith[T any](t *testing.T, codec Codec, text string) *T {
	t.Helper()
	v, err := Decode[T](Config{content: &content{json: []byte(text), codec: codec}})
	must(t, err)
	return v
}

func TestDecode_leaves_global_values_unchanged(t *testing.T) {
	t.Parallel()
	for range 20 {
		boxes := *decodeWith[map[string][]toolbox](t, stdCodec{}, `{"x":[{"y":{"List":[1,2,3]}}]}`)
		if box := boxes["x"][0]; spare(box.Own["y"].List) != 0 || spare(box.Tools) != 0 {
			t.Fatal("a slice beside the global values has spare capacity")
		}
	}
	addsTools := decodingCodec{after: func(v any) { *v.(*[]any) = []any{tools["a"], &withList{make([]int, 0, 1)}} }}
	if own := (*decodeWith[[]any](t, addsTools, `[]`))[1].(*withList); spare(own.List) != 0 {
		t.Error("a slice that the codec has allocated has spare capacity")
	}

	for name, tool := range tools {
		if spare(tool.List) == 0 {
			t.Errorf("Decode has written to the tool %s", name)
		}
	}
	if spare(schema["required"].([]any)) == 0 {
		t.Error("Decode has written to the global map")
	}
}

func TestDecode_decodes_the_usual_types_once(t *testing.T) {
	t.Parallel()
	type usual struct {
		At  *time.Time
		Raw map[string]json.RawMessage
		Any any
	}
	calls := 0
	v := decodeWith[usual](t, decodingCodec{after: func(any) { calls++ }}, `{"At":"2026-01-01T00:00:00+01:00","Raw":{"a":1},"Any":[[1,2,3]]}`)
	if room := spare(v.Raw["a"]) + spare(v.Any.([]any)[0].([]any)); calls != 1 || room != 0 {
		t.Errorf("got %d calls of the codec, and room for %d more elements; want 1 and 0", calls, room)
	}
}
