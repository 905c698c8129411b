package canonicaljson

import (
	"encoding"
	"encoding/json"
	"reflect"
)

// Marshal is json.Marshal, except that a protobuf message gets its own JSON if encoding/json could not
// read it again.
func Marshal(v any) ([]byte, error) {
	if m := messageOf(v); m != nil {
		return marshalMessage(m)
	}
	return json.Marshal(v)
}

// Unmarshal is json.Unmarshal, with two exceptions. A number decoded into an interface (as in a
// map[string]any) becomes a json.Number if a float64 would lose digits of it. And it reads
// protobuf messages from their own JSON too.
func Unmarshal(data []byte, v any) error {
	if string(data) != "null" {
		if m := targetMessage(v); m != nil {
			return unmarshalMessage(data, m)
		}
	}
	if hasLongNumber(data) {
		return unmarshalLongNumbers(data, v)
	}
	return json.Unmarshal(data, v)
}

var (
	jsonMarshaler   = reflect.TypeFor[json.Marshaler]()
	jsonUnmarshaler = reflect.TypeFor[json.Unmarshaler]()
	textMarshaler   = reflect.TypeFor[encoding.TextMarshaler]()
	textUnmarshaler = reflect.TypeFor[encoding.TextUnmarshaler]()
)

// marshalsItself reports whether encoding/json leaves the encoding to methods of t.
func marshalsItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return t.Kind() != reflect.Interface && (p.Implements(jsonMarshaler) || p.Implements(textMarshaler))
}

// unmarshalsItself reports whether encoding/json leaves the decoding to methods of t.
func unmarshalsItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(jsonUnmarshaler) || p.Implements(textUnmarshaler)
}

// isEncoded reports whether encoding/json writes a field, or the fields of an embedded one.
func isEncoded(field reflect.StructField) bool {
	return (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
}
