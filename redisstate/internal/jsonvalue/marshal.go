package jsonvalue

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"slices"
)

// Marshal is json.Marshal, except that a protobuf message is encoded with protojson if
// encoding/json cannot round-trip it.
func Marshal(v any) ([]byte, error) {
	if m := MessageOf(v); m != nil {
		return marshalMessage(m)
	}
	return json.Marshal(v)
}

// Unmarshal is json.Unmarshal, with two exceptions. A number decoded into an interface (as in a
// map[string]any) becomes a json.Number if a float64 would lose precision. And it also reads
// protobuf messages that protojson encoded.
func Unmarshal(data []byte, v any) error {
	if to, isBytes := v.(*[]byte); isBytes && to != nil {
		if decoded, ok := plainBase64(data); ok {
			*to = decoded
			return nil
		}
	}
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

// plainBase64 decodes a JSON string of base64 without escapes. Large payloads are stored this way,
// and encoding/json takes ten times as long, because it scans the string three times first.
func plainBase64(data []byte) (decoded []byte, ok bool) {
	text, opened := bytes.CutPrefix(data, []byte(`"`))
	text, closed := bytes.CutSuffix(text, []byte(`"`))
	if !opened || !closed {
		return nil, false
	}
	decoded, err := base64.StdEncoding.AppendDecode([]byte{}, text)
	return decoded, err == nil
}

var (
	marshalers   = append(newerMarshalers, reflect.TypeFor[json.Marshaler](), reflect.TypeFor[encoding.TextMarshaler]())
	unmarshalers = append(newerUnmarshalers, reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[encoding.TextUnmarshaler]())
)

// MarshalsItself reports whether encoding/json leaves the encoding to methods of t.
func MarshalsItself(t reflect.Type) bool {
	return t.Kind() != reflect.Interface && slices.ContainsFunc(marshalers, reflect.PointerTo(t).Implements)
}

// unmarshalsItself reports whether encoding/json leaves the decoding to methods of t.
func unmarshalsItself(t reflect.Type) bool {
	return slices.ContainsFunc(unmarshalers, reflect.PointerTo(t).Implements)
}

// isEncoded reports whether encoding/json writes a field, or the fields of an embedded one.
func isEncoded(field reflect.StructField) bool {
	return (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
}
