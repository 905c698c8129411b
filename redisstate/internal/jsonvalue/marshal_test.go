package jsonvalue

import (
	"encoding/json"
	"reflect"
	"testing"

	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestUnmarshal_decodes_bytes_as_encoding_json_does(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`"eA=="`, `"+/+/"`, `""`, `"+\/+\/"`, `"eA\n=="`, `"\u0065A=="`, ` "eA==" `, `[1,2]`, `null`,
		`"eA"`, `"not base64"`, `"`, `"eA==`, `"eA==""eA=="`, `{}`, `7`,
	} {
		var got, want []byte
		err, wantErr := Unmarshal([]byte(text), &got), json.Unmarshal([]byte(text), &want)
		if !reflect.DeepEqual(got, want) || (err == nil) != (wantErr == nil) {
			t.Errorf("%s: got %#v, %v; want %#v, %v", text, got, err, want, wantErr)
		}
	}
}

func TestUnmarshal_returns_an_error_for_a_target_that_it_cannot_set(t *testing.T) {
	t.Parallel()
	for _, target := range []any{nil, "no pointer", (*[]byte)(nil), (**wrapperspb.StringValue)(nil)} {
		if err := Unmarshal([]byte(`"YQ=="`), target); err == nil {
			t.Errorf("%T: got no error", target)
		}
	}
}

func TestMarshal_keeps_the_fields_beside_an_embedded_message(t *testing.T) {
	t.Parallel()
	type labeled struct {
		*wrapperspb.StringValue
		Label string
	}
	const want = `{"value":"a","Label":"b"}`
	if got, err := Marshal(labeled{wrapperspb.String("a"), "b"}); err != nil || string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

func TestMarshal_writes_a_nil_message_as_null(t *testing.T) {
	t.Parallel()
	if got, err := Marshal((*wrapperspb.StringValue)(nil)); err != nil || string(got) != "null" {
		t.Errorf("got %s, %v; want null", got, err)
	}
}

func TestUnmarshal_fills_the_message_that_its_target_already_points_to(t *testing.T) {
	t.Parallel()
	message := new(wrapperspb.StringValue)
	target := message
	if err := Unmarshal([]byte(`{"value":"a"}`), &target); err != nil || message.GetValue() != "a" {
		t.Errorf("got %v, %v; want the value in the existing message", message, err)
	}
}
