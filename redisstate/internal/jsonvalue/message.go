package jsonvalue

import (
	"bytes"
	"encoding/json"
	"reflect"
	"sync"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// encoding/json can read most protobuf messages that it writes, and released versions store them
// that way. It cannot read a oneof, for example. Such messages are stored with protojson.

var protoMessage = reflect.TypeFor[proto.Message]()

// MessageOf returns the protobuf message that v is, or points to, or nil.
func MessageOf(v any) proto.Message {
	m, isMessage := v.(proto.Message)
	if !isMessage {
		at := reflect.ValueOf(v)
		if at.Kind() == reflect.Pointer && at.Type().Elem().Implements(protoMessage) {
			m, _ = reflect.TypeAssert[proto.Message](at.Elem())
		}
	}
	if m == nil || embedsMessage(reflect.TypeOf(m)) || !m.ProtoReflect().IsValid() { // a nil pointer is not valid
		return nil
	}
	onlyWrapsOne := reflect.TypeOf(m) != reflect.TypeOf(m.ProtoReflect().Interface())
	if onlyWrapsOne {
		return nil
	}
	return m
}

// embedsMessage reports whether t is a struct, or a pointer to one, that has the methods of a message from an embedded
// field. Calling them would write to that field, or panic if it is nil.
func embedsMessage(t reflect.Type) bool {
	embeds, ok := withEmbeddedMessage.Load(t)
	if !ok {
		embeds = hasEmbeddedMessage(t)
		withEmbeddedMessage.Store(t, embeds)
	}
	return embeds == true
}

var withEmbeddedMessage sync.Map // reflect.Type -> bool

func hasEmbeddedMessage(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return false
	}
	for field := range t.Fields() {
		if field.Anonymous && (field.Type.Implements(protoMessage) || reflect.PointerTo(field.Type).Implements(protoMessage)) {
			return true
		}
	}
	return false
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
	return MessageOf(v)
}

// isEmptyMessage reports whether v is a protobuf message without content. IsZero cannot tell, because protobuf sets
// internal fields of a message when it uses the message.
func isEmptyMessage(v reflect.Value) bool {
	copied := reflect.New(v.Type()) // proto.Size writes to the message, and v belongs to the caller
	copied.Elem().Set(v)
	m := MessageOf(copied.Interface())
	return m != nil && proto.Size(m) == 0
}

func marshalMessage(m proto.Message) ([]byte, error) {
	text, err := json.Marshal(m)
	if err == nil && decodesTo(text, m, readStrictly) {
		return text, nil
	}
	text, err = protojson.Marshal(m)
	if err != nil {
		return nil, err
	}
	return json.Marshal(json.RawMessage(text)) // without protojson's white space
}

// decodesTo reports whether read decodes text as a message that equals want.
func decodesTo(text []byte, want proto.Message, read func([]byte, proto.Message) error) bool {
	got := want.ProtoReflect().New().Interface()
	if err := read(text, got); err != nil {
		return false
	}
	return proto.Equal(got, want)
}

// unmarshalMessage reads what marshalMessage wrote, even in a process with another version of the
// schema.
func unmarshalMessage(text []byte, m proto.Message) error {
	if err := readStrictly(text, m); err == nil {
		restoreNulls(text, m)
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

// restoreNulls corrects a message that encoding/json has decoded from protojson's output. A null in that output is a
// google.protobuf.Value, which encoding/json takes for a missing field.
func restoreNulls(text []byte, m proto.Message) {
	if !mayHaveNulls(m) || !hasNull(text) {
		return
	}
	exact := m.ProtoReflect().New()
	if protojson.Unmarshal(text, exact.Interface()) != nil {
		return
	}
	overlay(m.ProtoReflect(), exact)
}

// overlay copies the fields that are set in the message from into the message to. Like encoding/json, it merges
// submessages and maps instead of replacing them, so defaults that the reader has set there are kept.
func overlay(to, from protoreflect.Message) {
	for field, value := range from.Range {
		switch {
		case field.IsMap():
			for key, member := range value.Map().Range {
				to.Mutable(field).Map().Set(key, member)
			}
		case field.Message() != nil && !field.IsList():
			overlay(to.Mutable(field).Message(), value.Message())
		default:
			to.Set(field, value)
		}
	}
}

// hasNull reports whether valid JSON has a null outside its strings.
func hasNull(text []byte) bool {
	if !bytes.Contains(text, []byte("null")) { // much faster than the loop
		return false
	}
	isInString := false
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '\\':
			i++ // the escaped character may be a quote
		case text[i] == '"':
			isInString = !isInString
		case text[i] == 'n' && !isInString: // no other token has this letter
			return true
		}
	}
	return false
}

var withValueField sync.Map // protoreflect.FullName -> bool

func mayHaveNulls(m proto.Message) bool {
	message := m.ProtoReflect().Descriptor()
	has, ok := withValueField.Load(message.FullName())
	if !ok {
		has = hasValueField(message, map[protoreflect.FullName]bool{})
		withValueField.Store(message.FullName(), has)
	}
	return has == true
}

// hasValueField reports whether a message can contain a google.protobuf.Value. It does not look inside well-known
// types, which decode such values themselves. seen ends the recursion in recursive messages.
func hasValueField(message protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) bool {
	if seen[message.FullName()] || message.FullName().Parent() == "google.protobuf" {
		return false
	}
	seen[message.FullName()] = true
	for i := range message.Fields().Len() {
		inner := message.Fields().Get(i).Message()
		if inner != nil && (inner.FullName() == "google.protobuf.Value" || hasValueField(inner, seen)) {
			return true
		}
	}
	return false
}

// readStrictly is json.Unmarshal, but returns an error for unknown fields.
func readStrictly(text []byte, m proto.Message) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	return decoder.Decode(m)
}
