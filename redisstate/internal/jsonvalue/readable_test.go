package jsonvalue

import (
	"fmt"
	"reflect"
	"testing"
	"time"
)

// hexText marshals itself, but cannot unmarshal itself.
type hexText string

func (h hexText) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%x", string(h)), nil }

func TestReadsBack_is_false_if_some_values_of_a_type_cannot_be_read(t *testing.T) {
	t.Parallel()
	type withOmittedError struct {
		Err error `json:"-"`
	}
	for of, want := range map[reflect.Type]bool{
		reflect.TypeFor[map[string]any]():      true,
		reflect.TypeFor[time.Time]():           true,
		reflect.TypeFor[withOmittedError]():    true,
		reflect.TypeFor[struct{ inner }]():     true,
		reflect.TypeFor[struct{ In *inner }](): true,
		reflect.TypeFor[struct{ *inner }]():    false,
		reflect.TypeFor[hexText]():             false,
		reflect.TypeFor[map[hexText]int]():     false,
	} {
		if first, cached := ReadsBack(of), ReadsBack(of); first != want || cached != want {
			t.Errorf("%v: got %t, and then %t; want %t", of, first, cached, want)
		}
	}
}
