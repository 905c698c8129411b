package canonicaljson

import (
	"bytes"
	"encoding/json"
	"reflect"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// encoding/json can read most protobuf messages that it writes, and released versions store them
// that way. It cannot read a oneof, for example. Such messages are stored in their own JSON.

// Marshal returns the JSON of v, without white space.
func Marshal(v any) ([]byte, error) {
	if m := messageOf(v); m != nil {
		return marshalMessage(m)
	}
	return json.Marshal(v)
}

var protoMessage = reflect.TypeFor[proto.Message]()

// messageOf returns the protobuf message that v is, or points to, or nil.
func messageOf(v any) proto.Message {
	m, ok := v.(proto.Message)
	if !ok {
		if at := reflect.ValueOf(v); at.Kind() == reflect.Pointer && at.Type().Elem().Implements(protoMessage) {
			m, _ = reflect.TypeAssert[proto.Message](at.Elem())
		}
	}
	if m == nil || !m.ProtoReflect().IsValid() ||
		reflect.TypeOf(m.ProtoReflect().Interface()) != reflect.TypeOf(m) { // nil, or a struct that embeds a message
		return nil
	}
	return m
}

func marshalMessage(m proto.Message) ([]byte, error) {
	text, err := json.Marshal(m)
	if back := m.ProtoReflect().New().Interface(); err == nil && readStrictly(text, back) == nil && proto.Equal(m, back) {
		return text, nil
	}
	text, err = protojson.Marshal(m)
	if err != nil {
		return nil, err
	}
	return json.Marshal(json.RawMessage(text)) // without protojson's white space
}

// unmarshalMessage reads what marshalMessage wrote, also by a process with another version of the
// schema.
func unmarshalMessage(text []byte, m proto.Message) error {
	if readStrictly(text, m) == nil {
		return nil
	}
	err := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, m)
	if err != nil {
		proto.Reset(m)
		if json.Unmarshal(text, m) == nil {
			return nil
		}
	}
	return err
}

// readStrictly is json.Unmarshal, but returns an error for unknown fields.
func readStrictly(text []byte, v any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	return decoder.Decode(v)
}
