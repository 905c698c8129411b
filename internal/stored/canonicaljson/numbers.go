package canonicaljson

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// Unmarshal is json.Unmarshal, with two exceptions. A number decoded into an interface (as in a
// map[string]any) becomes a json.Number if a float64 would lose digits of it. And it reads
// protobuf messages from their own JSON too.
func Unmarshal(data []byte, v any) error {
	if at := reflect.ValueOf(v); at.Kind() == reflect.Pointer && !at.IsNil() && string(data) != "null" {
		at = at.Elem()
		if at.Kind() == reflect.Pointer && at.IsNil() && at.Type().Implements(protoMessage) {
			at.Set(reflect.New(at.Type().Elem()))
		}
		if m := messageOf(v); m != nil {
			return unmarshalMessage(data, m)
		}
	}
	if !hasLongNumber(data) {
		return json.Unmarshal(data, v)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	err := decoder.Decode(v)
	if err == nil {
		shortener{}.shorten(reflect.ValueOf(v))
	}
	return err
}

// exactDigits is the number of decimal digits that every float64 can hold.
const exactDigits = 15

// hasLongNumber reports whether data may contain a number with more digits than that. It
// does not distinguish numbers from digits in strings.
func hasLongNumber(data []byte) bool {
	digits := 0
	for _, c := range data {
		switch {
		case '0' <= c && c <= '9':
			digits++
			if digits > exactDigits {
				return true
			}
		case c != '.':
			digits = 0
		}
	}
	return false
}

var (
	jsonUnmarshaler = reflect.TypeFor[json.Unmarshaler]()
	textUnmarshaler = reflect.TypeFor[encoding.TextUnmarshaler]()
)

// unmarshalsItself reports whether encoding/json leaves the decoding to methods of t.
func unmarshalsItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(jsonUnmarshaler) || p.Implements(textUnmarshaler)
}

// shortener holds the pointers that it followed: a value that the caller made may contain itself.
type shortener map[uintptr]bool

// shorten replaces each json.Number in an interface by a float64, if that has the same digits.
func (s shortener) shorten(v reflect.Value) {
	if unmarshalsItself(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		if v.IsNil() || !v.CanSet() {
			return
		}
		number, ok := reflect.TypeAssert[json.Number](v.Elem())
		if !ok {
			s.shorten(v.Elem())
		} else if f, err := number.Float64(); err == nil && isNumber(f, number.String()) {
			v.Set(reflect.ValueOf(f))
		}
	case reflect.Pointer:
		if !v.IsNil() && !s[v.Pointer()] {
			s[v.Pointer()] = true
			s.shorten(v.Elem())
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() || field.Anonymous {
				s.shorten(value)
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			s.shorten(v.Index(i))
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			changed := reflect.New(value.Type()).Elem()
			changed.Set(value)
			s.shorten(changed)
			v.SetMapIndex(key, changed)
		}
	}
}

// isNumber reports whether f is the number in text: formatted with as many digits, or with
// as few as identify a float64, it has the same digits.
func isNumber(f float64, text string) bool {
	digits := digitsOf(text)
	return len(digits) <= exactDigits || digitsOf(strconv.FormatFloat(f, 'e', len(digits)-1, 64)) == digits ||
		strings.TrimRight(digitsOf(strconv.FormatFloat(f, 'e', -1, 64)), "0") == strings.TrimRight(digits, "0")
}

// digitsOf returns the digits of a number without leading zeros and exponent.
func digitsOf(text string) string {
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		text = text[:i]
	}
	return strings.TrimLeft(strings.Replace(text, ".", "", 1), "-0")
}
