package jsonvalue

import (
	"encoding/json"
	"errors"
	"reflect"
	"testing"
	"time"

	openapi "github.com/grpc-ecosystem/grpc-gateway/v2/protoc-gen-openapiv2/options"
	failurepb "go.temporal.io/api/failure/v1" //nolint:depguard // only a sample of a protobuf message with a oneof
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/apipb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/compozy/temporal-redis/redisstate/internal/canonicaljson"
)

func TestMessages_are_read_as_they_were_written(t *testing.T) {
	t.Parallel()
	fields, err := structpb.NewStruct(map[string]any{"a": []any{1.5, "b", nil}})
	if err != nil {
		t.Fatal(err)
	}
	for name, m := range map[string]proto.Message{
		"with a oneof": &failurepb.Failure{Cause: &failurepb.Failure{Message: "no stock", FailureInfo: &failurepb.Failure_ApplicationFailureInfo{
			ApplicationFailureInfo: &failurepb.ApplicationFailureInfo{Type: "Stock", NonRetryable: true, NextRetryDelay: durationpb.New(time.Hour)},
		}}},
		"with its own JSON":  fields,
		"empty":              &apipb.Api{},
		"with long numbers":  wrapperspb.UInt64(1<<64 - 1),
		"with messages":      &apipb.Api{Name: "a", Methods: []*apipb.Method{{Name: "b"}}, Syntax: 1},
		"with optional ones": &descriptorpb.FieldOptions{Packed: new(false), Lazy: new(true)},
	} {
		text, err := Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		canonical, err := canonicaljson.OfMarshaled(text)
		if err != nil {
			t.Fatal(err)
		}
		back := m.ProtoReflect().New().Interface()
		if err := Unmarshal(canonical, back); err != nil || !proto.Equal(m, back) {
			t.Errorf("%s: got %v, %v from %s; want %v", name, back, err, canonical, m)
		}
	}
}

func TestMessages_may_be_behind_pointers(t *testing.T) {
	t.Parallel()
	want := &failurepb.Failure{FailureInfo: &failurepb.Failure_CanceledFailureInfo{}}
	text, err := Marshal(&want)
	if err != nil {
		t.Fatal(err)
	}
	var back *failurepb.Failure
	if err := Unmarshal(text, &back); err != nil || !proto.Equal(back, want) {
		t.Errorf("got %v, %v from %s; want %v", back, err, text, want)
	}
	if err := Unmarshal([]byte("null"), &back); err != nil || back != nil {
		t.Errorf("got %v, %v from null; want nil", back, err)
	}
	if ReadsBack(reflect.TypeFor[map[string]*failurepb.Failure]()) {
		t.Error("a message inside another value counts as readable")
	}
}

// Released versions write and read messages with encoding/json.
func TestMessages_are_shared_with_released_versions(t *testing.T) {
	t.Parallel()
	hour := durationpb.New(time.Hour)
	want, err := json.Marshal(hour)
	if err != nil {
		t.Fatal(err)
	}
	got, err := Marshal(hour)
	if err != nil || string(got) != string(want) {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
	var back *durationpb.Duration
	if err := Unmarshal([]byte(`{"seconds":3600,"of_a_later_schema":1}`), &back); err != nil || !proto.Equal(back, hour) {
		t.Errorf("got %v, %v; want %v", back, err, hour)
	}
}

func TestMessages_keep_a_Value_that_is_null(t *testing.T) {
	t.Parallel()
	want := &openapi.Swagger{Info: &openapi.Info{Extensions: map[string]*structpb.Value{"a": structpb.NewNullValue()}}}
	text, err := Marshal(want)
	var back *openapi.Swagger
	if err := errors.Join(err, Unmarshal(text, &back)); err != nil || !proto.Equal(back, want) {
		t.Errorf("got %v, %v from %s; want %v", back, err, text, want)
	}
	if mayHaveNulls(new(failurepb.Failure)) || mayHaveNulls(new(structpb.Struct)) {
		t.Error("a message without such a field would be parsed twice")
	}
}

func TestMessages_keep_the_defaults_of_their_reader(t *testing.T) {
	t.Parallel()
	null, yes := structpb.NewNullValue(), structpb.NewBoolValue(true)
	got := &openapi.Swagger{Info: &openapi.Info{Version: "1", Extensions: map[string]*structpb.Value{"b": yes}}}
	want := &openapi.Swagger{
		Info: &openapi.Info{Version: "1", Extensions: map[string]*structpb.Value{"a": null, "b": yes}},
		Tags: []*openapi.Tag{{Extensions: map[string]*structpb.Value{"c": null}}},
	}
	err := Unmarshal([]byte(`{"info":{"extensions":{"a":null}},"tags":[{"extensions":{"c":null}}]}`), got)
	if err != nil || !proto.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestRestoreNulls_skips_JSON_that_has_null_only_inside_a_string(t *testing.T) {
	t.Parallel()
	var m openapi.Swagger
	restoreNulls([]byte(`{"host":"nullable"}`), &m)
	if m.GetHost() != "" {
		t.Error("a text without a null was read")
	}
}

func TestHasNull_ignores_strings(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		`{"a":null}`: true, `["\\",null]`: true, `["\"",null]`: true,
		`{"null":"nullable"}`: false, `["\":null"]`: false, `["\\","null",true,false,1e3]`: false,
	} {
		if got := hasNull([]byte(text)); got != want {
			t.Errorf("%s: got %t; want %t", text, got, want)
		}
	}
}

func TestMarshal_and_Lost_do_not_modify_nested_protobuf_messages(t *testing.T) {
	t.Parallel()
	type Timeout struct{ durationpb.Duration }
	type step struct {
		*Timeout
		Name   string            `json:",omitempty"`
		Labels map[string]string `json:",omitzero"`
	}
	empty := map[string]string{} // {} starts the search for lost parts
	for name, create := range map[string]func() any{
		"a field":           func() any { return []any{empty, durationpb.New(time.Hour)} },
		"a submessage":      func() any { return []any{empty, &apipb.Api{Methods: []*apipb.Method{{Name: "a"}}}} },
		"an empty message":  func() any { return []any{&apipb.Api{Methods: []*apipb.Method{}}} },
		"a nil wrapper":     func() any { return []any{empty, step{Name: "a"}} },
		"the same, on top":  func() any { return &step{Labels: empty} },
		"a wrapper, on top": func() any { return &Timeout{durationpb.Duration{Seconds: 1}} },
	} {
		value := create()
		text, err := Marshal(value)
		if lost := Lost(value, text); err != nil || lost != "" || !reflect.DeepEqual(value, create()) {
			t.Errorf("%s: got %v, the loss %q, and afterwards %#v; want the value unchanged", name, err, lost, value)
		}
	}
}

// encoding/json writes a nil element as null, where protojson stops reading.
func TestMessages_keep_the_elements_after_a_nil_one(t *testing.T) {
	t.Parallel()
	want := &openapi.Swagger{Tags: []*openapi.Tag{{Name: "a"}, nil, {Name: "b"}}}
	text, err := json.Marshal(want)
	var back *openapi.Swagger
	if err := errors.Join(err, Unmarshal(text, &back)); err != nil || !proto.Equal(back, want) {
		t.Errorf("got %v, %v from %s; want %v", back, err, text, want)
	}
}
