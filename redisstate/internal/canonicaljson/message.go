package canonicaljson

import (
	"bytes"
	"encoding/json"
	"reflect"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// encoding/json can read most protobuf messages that it writes, and released versions store them
// that way. It cannot read a oneof, for example. Such messages are stored with protojson.

var protoMessage = reflect.TypeFor[proto.Message]()

// messageOf returns the protobuf message that v is, or points to, or nil.
func messageOf(v any) proto.Message {
	m, isMessage := v.(proto.Message)
	if !isMessage {
		at := reflect.ValueOf(v)
		if at.Kind() == reflect.Pointer && at.Type().Elem().Implements(protoMessage) {
			m, _ = reflect.TypeAssert[proto.Message](at.Elem())
		}
	}
	if m == nil || !m.ProtoReflect().IsValid() { // a nil pointer is not valid
		return nil
	}
	onlyEmbedsOne := reflect.TypeOf(m) != reflect.TypeOf(m.ProtoReflect().Interface())
	if onlyEmbedsOne {
		return nil
	}
	return m
}

// targetMessage returns the protobuf message to decode into, or nil if v points to none. If v points
// to a nil pointer to a message, it allocates the message.
func targetMessage(v any) proto.Message {
	pointer := reflect.ValueOf(v)
	if pointer.Kind() != reflect.Pointer || pointer.IsNil() {
		return nil
	}
	target := pointer.Elem()
	if target.Kind() == reflect.Pointer && target.IsNil() && target.Type().Implements(protoMessage) {
		target.Set(reflect.New(target.Type().Elem()))
	}
	return messageOf(v)
}

func marshalMessage(m proto.Message) ([]byte, error) {
	text, err := json.Marshal(m)
	if err == nil && decodesTo(text, m) {
		return text, nil
	}
	text, err = protojson.Marshal(m)
	if err != nil {
		return nil, err
	}
	return json.Marshal(json.RawMessage(text)) // without protojson's white space
}

// decodesTo reports whether encoding/json reads text as a message that equals want.
func decodesTo(text []byte, want proto.Message) bool {
	got := want.ProtoReflect().New().Interface()
	if err := readStrictly(text, got); err != nil {
		return false
	}
	return proto.Equal(got, want)
}

// unmarshalMessage reads what marshalMessage wrote, even in a process with another version of the
// schema.
func unmarshalMessage(text []byte, m proto.Message) error {
	if err := readStrictly(text, m); err == nil {
		return nil
	}
	protoErr := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, m)
	if protoErr == nil {
		return nil
	}
	// encoding/json may have written it, with fields that this schema lacks.
	proto.Reset(m)
	if err := json.Unmarshal(text, m); err != nil {
		return protoErr
	}
	return nil
}

// readStrictly is json.Unmarshal, but returns an error for unknown fields.
func readStrictly(text []byte, v any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	return decoder.Decode(v)
}
