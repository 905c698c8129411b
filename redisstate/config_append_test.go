package redisstate

import (
	"encoding/json"
	"strings"
	"testing"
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
