package jsonvalue

import (
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

type inner struct{ Text string }

type node struct {
	Name   string
	Parent *node `json:"-"`
	In     any
}

// opaqueError chooses to marshal itself without its text.
type opaqueError struct{ Text string }

func (e opaqueError) Error() string              { return e.Text }
func (opaqueError) MarshalJSON() ([]byte, error) { return []byte("{}"), nil }

type alwaysNull struct{}

func (alwaysNull) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

// twoMarshalers does not marshal itself, because the methods of its embedded fields conflict.
type twoMarshalers struct {
	alwaysNull
	alwaysTrue
	In any
}

type alwaysTrue struct{}

func (alwaysTrue) MarshalJSON() ([]byte, error) { return []byte("true"), nil }

type plainError struct{ Text string }

func (e plainError) Error() string { return e.Text }

func TestRejected_names_path_type_and_remedy(t *testing.T) {
	t.Parallel()
	type yamlMap = map[any]any
	loop := &node{}
	loop.In = []any{loop}
	for _, test := range []struct {
		value   any
		want    string // a prefix of the result
		isNewer bool   // Go 1.27 marshals it
	}{
		{value: map[string]any{"tool": map[string]any{"name": "prices", "responses": yamlMap{404: 1, 200: 2, "x": 3}}}, isNewer: true,
			want: `[key 1 of 1][key 2 of 2] (map[interface {}]interface {}) has a key of type int, but keys in JSON are strings; quote`},
		{value: node{In: yamlMap{"b": 1}}, isNewer: true, want: `In (map[interface {}]interface {}) has no JSON encoding; use a map[string]`},
		{value: map[string]any{"a": []any{yamlMap{nil: 1}}}, want: `[key 1 of 1][0] (map[interface {}]interface {}) has the key null, but keys`},
		{value: loop, want: `In[0].In[0].In[0].`},
		{value: map[bool]int{true: 1}, want: `the value (map[bool]int) has a key of type bool`},
		{value: map[string]any{"limits": map[string]any{"timeout": math.Inf(1)}}, want: `[key 1 of 1][key 1 of 1] (float64) is +Inf, which JSON cannot represent`},
		{value: node{In: []any{1, struct{ Name float32 }{float32(math.NaN())}}}, want: `In[1].Name (float32) is NaN`},
		{value: &node{In: make(chan int)}, want: `In (chan int) has no JSON encoding; omit it, in a struct with the tag`},
		{value: map[string]time.Time{"at": time.Unix(1e15, 0)}, want: `[key 1 of 1] (time.Time) failed to marshal itself`},
		{value: twoMarshalers{alwaysNull{}, alwaysTrue{}, math.NaN()}, want: `In (float64) is NaN`},
		{value: wrapperspb.String("caf\xe9"), want: `value (string) is not valid UTF-8`},
	} {
		_, err := Marshal(test.value)
		got := Rejected(test.value, err)
		if err == nil && (!test.isNewer || got != "") {
			t.Errorf("%s: encoding/json marshals it, and the result is %q", test.want, got)
		}
		if err != nil && !strings.HasPrefix(got, test.want) {
			t.Errorf("got  %s\nwant %s", got, test.want)
		}
	}
}

func TestLost_finds_what_is_missing_in_the_JSON(t *testing.T) {
	t.Parallel()
	const bad = "caf\xe9"
	loop := &node{Name: "a real �"}
	loop.Parent = loop
	used := proto.CloneOf(wrapperspb.Bool(false))
	hidden := dynamicpb.NewMessage(new(structpb.Value).ProtoReflect().Descriptor()) // without exported fields
	proto.Merge(hidden, structpb.NewStringValue("{}"))
	for name, test := range map[string]struct {
		value any
		want  string // a prefix of the result
	}{
		"a string":              {bad, "the value (string) is not valid UTF-8"},
		"in a map":              {map[string]any{"a": []any{1, bad}}, "[key 1 of 1][1] (string)"},
		"as a map's key":        {map[string]int{bad: 1}, "[key 1 of 1] (string)"},
		"in a struct":           {struct{ In *inner }{&inner{bad}}, "In.Text (string)"},
		"in an embedded struct": {struct{ inner }{inner{bad}}, "inner.Text (string)"},
		"in an array":           {[1]inner{{bad}}, "[0].Text (string)"},
		"an error":              {map[string]any{"last": errors.New("away")}, "[key 1 of 1] (errors.errorString) has only fields that"},
		"a message in a struct": {node{In: hidden}, "In (dynamicpb.Message) has only fields that"},

		"that message alone":            {value: hidden},
		"an empty message":              {value: node{In: used}},
		"a copy of it":                  {value: reflect.ValueOf(used).Elem().Interface()},
		"bytes":                         {value: struct{ Raw []byte }{[]byte(bad)}},
		"a replacement character":       {value: loop},
		"an escaped U+FFFD":             {value: node{In: json.RawMessage(`{"Text":"from \ufffd elsewhere"}`), Parent: loop}},
		"an unexported field":           {value: struct{ hidden, Text string }{bad, "\uFFFD \\ufffd"}},
		"a string in its own encoding":  {value: []any{hexText(bad), struct{}{}}},
		"a struct in its own encoding":  {value: &opaqueError{Text: bad}},
		"an error without content":      {value: node{In: errors.New("")}},
		"an error with exported fields": {value: []any{&json.SyntaxError{Offset: 1}, struct{}{}}},
		"an embedded error":             {value: []any{struct{ plainError }{plainError{"away"}}, struct{}{}}},
		"a text like an escape":         {value: `\ufffd`},
		"empty objects":                 {value: map[string]any{"a": struct{}{}, "b": map[string]int{}, "c": node{}}},
	} {
		made, err := Marshal(test.value)
		if err != nil {
			t.Fatal(err)
		}
		if got := Lost(test.value, made); !strings.HasPrefix(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%s: got %q for %s; want %q", name, got, made, test.want)
		}
	}
}

func TestFirstFault_does_not_check_each_byte_of_a_slice(t *testing.T) {
	t.Parallel()
	checked := 0
	count := check(func(reflect.Value) string {
		checked++
		return ""
	})
	if f := count.firstFault(reflect.ValueOf(make([]byte, 1000)), 0); f != nil || checked != 1 {
		t.Errorf("got %q after %d checks; want no fault after one", f, checked)
	}
}

func TestLost_finds_what_another_codec_has_dropped_from_a_message(t *testing.T) {
	t.Parallel()
	const want = "value (string) is not valid UTF-8"
	m := wrapperspb.String("caf\xe9")
	text, err := json.Marshal(m)
	if got := Lost(m, text); err != nil || !strings.HasPrefix(got, want) {
		t.Errorf("got %q, %v for %s; want %q", got, err, text, want)
	}
}
