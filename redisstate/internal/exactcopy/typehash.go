package exactcopy

import (
	"crypto/sha256"
	"fmt"
	"reflect"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/compozy/temporal-redis/redisstate/internal/jsonvalue"
)

// formatVersion is part of each hash, so that releases with different formats of a [Patch] share no values.
const formatVersion = "1"

// TypeHash returns 16 hex digits that change with the fields, tags and kinds of a type, at any depth. The name of a type
// counts only if it marshals itself. The hash cannot cover the code of methods, or the types inside interfaces.
func TypeHash(t reflect.Type) string {
	d := description{text: []byte(formatVersion), seen: make(map[any]int)}
	d.addType(t)
	return fmt.Sprintf("%.8x", sha256.Sum256(d.text))
}

type description struct {
	text []byte
	seen map[any]int // numbers the types and messages, which ends the recursion in recursive ones
}

func (d *description) add(words ...any) { d.text = fmt.Appendln(d.text, words...) }

// isRepeated reports whether a type or message is already described, and then adds its number.
func (d *description) isRepeated(key any) bool {
	number, isSeen := d.seen[key]
	if isSeen {
		d.add("see", number)
	} else {
		d.seen[key] = len(d.seen)
	}
	return isSeen
}

func (d *description) addType(t reflect.Type) {
	if d.isRepeated(t) {
		return
	}
	d.add(t.Kind())
	if jsonvalue.MarshalsItself(t) {
		d.add(t.Name())
	}
	switch t.Kind() {
	case reflect.Map:
		d.addType(t.Key())
		d.addType(t.Elem())
	case reflect.Array:
		d.add(t.Len())
		d.addType(t.Elem())
	case reflect.Pointer, reflect.Slice:
		d.addType(t.Elem())
	case reflect.Struct:
		d.addStruct(t)
	}
}

// addStruct describes all fields, because a method or a codec may encode the unexported ones. It leaves out the internals
// of times and protobuf messages, which depend on the versions that a program is built with.
func (d *description) addStruct(t reflect.Type) {
	if isTime(t) {
		return
	}
	if m := messageOf(reflect.New(t).Elem()); m != nil && t.PkgPath() != dynamicMessages {
		d.addMessage(m.ProtoReflect().Descriptor())
		return
	}
	d.add(t.NumField())
	for field := range t.Fields() {
		d.add(field.Name, field.Anonymous, field.Tag)
		d.addType(field.Type)
	}
}

// dynamicMessages is the package whose messages have their descriptor in the value, and not in the type.
const dynamicMessages = "google.golang.org/protobuf/types/dynamicpb"

// addMessage describes a protobuf message. Its Go type would not show the fields of a oneof.
func (d *description) addMessage(message protoreflect.MessageDescriptor) {
	if d.isRepeated(message.FullName()) {
		return
	}
	d.add(message.Fields().Len())
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		d.add(field.Name(), field.Number(), field.Kind(), field.Cardinality(), field.HasPresence())
		if field.Message() != nil {
			d.addMessage(field.Message())
		}
	}
}
