package canonicaljson

import (
	"reflect"
	"slices"
	"testing"
)

// roomy returns a slice with spare capacity.
func roomy[E any](elements ...E) []E { return slices.Grow(elements, 1) }

// countRoomy returns how many slices with spare capacity v leads to.
func countRoomy(v reflect.Value) (n int) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return countRoomy(v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			n += countRoomy(field)
		}
	case reflect.Slice, reflect.Array, reflect.Map:
		for _, element := range v.Seq2() {
			n += countRoomy(element)
		}
	}
	if v.Kind() == reflect.Slice && v.Cap() > v.Len() {
		n++
	}
	return n
}

// selfDecoding is a type that unmarshals itself.
type selfDecoding[T any] struct{ Value T }

func (*selfDecoding[T]) UnmarshalJSON([]byte) error { return nil }

func TestClip_trims_the_capacity_of_nested_slices_without_decoding_again(t *testing.T) {
	t.Parallel()
	type lists struct {
		First, Second []int
		Omitted       []int `json:"-"`
	}
	type hiddenAny any
	type hiddenMap map[string][]int
	type unexported struct {
		hiddenAny
		hiddenMap
		list []int
	}
	rows := [][]int{nil, roomy(1)}
	// The members of a map are copies, which have to be written back.
	for name, test := range map[string]struct {
		value       any
		hasOwnCodec bool
		wantLeft    int
	}{
		"only the first field":          {value: &map[string]lists{"a": {First: roomy(1)}}},
		"only an omitted field":         {value: &map[string]lists{"a": {Omitted: roomy(1)}}},
		"only the first element":        {value: &map[string][2][]int{"a": {roomy(1)}}},
		"null":                          {value: &[]any{nil}},
		"an array in an object":         {value: &[]any{map[string]any{"a": roomy[any](1)}}},
		"a typed slice in an interface": {value: &[]any{[][]int{roomy(1)}}},
		"a typed slice in an object":    {value: &[]any{map[string]any{"a": roomy(1)}}, hasOwnCodec: true},
		"two lengths of one slice":      {value: &[][][]int{rows[:1], rows}, hasOwnCodec: true},
		"a pointer to no slices":        {value: &selfDecoding[*struct{ N int }]{Value: new(struct{ N int })}},
		"unexported fields":             {value: &unexported{roomy(1), hiddenMap{"a": roomy(1)}, roomy(1)}, wantLeft: 3},
	} {
		Clip(test.value, !test.hasOwnCodec, func(any) error {
			t.Errorf("%s: it has decoded a second value", name)
			return nil
		})
		if got := countRoomy(reflect.ValueOf(test.value)); got != test.wantLeft {
			t.Errorf("%s: %d slices have spare capacity; want %d", name, got, test.wantLeft)
		}
	}
}

func TestClip_leaves_a_global_slice_alone_that_only_a_second_decoding_returns(t *testing.T) {
	t.Parallel()
	own, global := roomy(1), roomy(1)
	Clip(&selfDecoding[*[]int]{Value: &own}, true, func(v any) error {
		v.(*selfDecoding[*[]int]).Value = &global
		return nil
	})
	if cap(own) != 1 || cap(global) == 1 {
		t.Errorf("got the capacities %d and %d; want 1 and more", cap(own), cap(global))
	}
}

func TestClip_allocates_no_more_for_a_large_value_than_for_a_small_one(t *testing.T) { //nolint:paralleltest // it counts the allocations of the process
	allocations := func(elements int) float64 {
		value := new(struct {
			Typed   []*[]int
			Untyped []any
		})
		for range elements {
			value.Typed = append(value.Typed, new([]int))
			value.Untyped = append(value.Untyped, map[string]any{"a": 1}, "text")
		}
		return testing.AllocsPerRun(10, func() { Clip(value, true, nil) })
	}
	if small, large := allocations(1), allocations(1000); large > small {
		t.Errorf("got %v allocations for 1,000 elements, and %v for one", large, small)
	}
}
