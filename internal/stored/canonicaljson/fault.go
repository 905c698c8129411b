package canonicaljson

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

var (
	jsonMarshaler = reflect.TypeFor[json.Marshaler]()
	textMarshaler = reflect.TypeFor[encoding.TextMarshaler]()
	errorType     = reflect.TypeFor[error]()
)

// marshalsItself reports whether encoding/json leaves the encoding to methods of t.
func marshalsItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return t.Kind() != reflect.Interface && (p.Implements(jsonMarshaler) || p.Implements(textMarshaler))
}

// Refused explains why v has no JSON: place, Go type and remedy of the first part that
// encoding/json refuses. It is empty if there is none.
func Refused(v any) string { return find(reflect.ValueOf(v), "", 0, refusal) }

// Lost does the same for a part of v that is missing in the JSON that encoding/json made without an
// error: bytes of a string that are not UTF-8, or the text of an error.
func Lost(v any, made []byte) string {
	// encoding/json writes U+FFFD as an escape only where it replaces invalid bytes.
	if !bytes.Contains(made, []byte(`\ufffd`)) && !bytes.Contains(made, []byte(`{}`)) {
		return ""
	}
	return find(reflect.ValueOf(v), "", 0, loss)
}

const (
	maxFaultDepth = 1000 // bounds the search in values that contain themselves
	maxPlace      = 200  // bytes of a place in a message
	maxShownKey   = 40   // bytes of a map's key in it
)

// find calls check for v and all that encoding/json writes for it, except inside of types that marshal
// themselves. It returns the first answer with its place.
func find(v reflect.Value, place string, depth int, check func(reflect.Value) string) string {
	if !v.IsValid() {
		return ""
	}
	what := check(v)
	if depth > maxFaultDepth {
		what = `contains itself, or has too many levels; leave the field that leads back out, with the tag json:"-"`
	}
	if what != "" {
		place = excerpt.Of(cmp.Or(strings.TrimPrefix(place, "."), "the value"), maxPlace)
		return fmt.Sprintf("%s (%v) %s", place, v.Type(), what)
	}
	if marshalsItself(v.Type()) {
		return ""
	}
	found := ""
	in := func(part reflect.Value, name string) bool {
		found = find(part, place+name, depth+1, check)
		return found != ""
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		in(v.Elem(), "")
	case reflect.Struct:
		for field, value := range v.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			written := (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
			if written && in(value, "."+cmp.Or(name, field.Name)) {
				break
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if in(v.Index(i), fmt.Sprintf("[%d]", i)) {
				break
			}
		}
	case reflect.Map:
		for _, key := range sortedKeys(v) {
			if name := "." + shown(key); in(key, name) || in(v.MapIndex(key), name) {
				break
			}
		}
	}
	return found
}

func sortedKeys(v reflect.Value) []reflect.Value {
	return slices.SortedFunc(v.Seq(), func(a, b reflect.Value) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
}

func shown(key reflect.Value) string { return excerpt.Line(fmt.Sprint(key), maxShownKey) }

// refusal says why encoding/json refuses v, apart from its parts.
func refusal(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Float32, reflect.Float64:
		if n := v.Float(); math.IsInf(n, 0) || math.IsNaN(n) {
			return fmt.Sprintf("is %v, which JSON does not have; write it as a string, or leave it out", n)
		}
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		return `has no JSON; leave it out, in a struct with the tag json:"-"`
	case reflect.Map:
		return badKey(v)
	}
	if marshalsItself(v.Type()) && v.CanInterface() {
		if _, err := json.Marshal(v.Interface()); err != nil {
			return "refuses to be marshalled; give it another value"
		}
	}
	return ""
}

// badKey names a key that cannot be the name of a member, as YAML has them.
func badKey(v reflect.Value) string {
	t := v.Type().Key()
	if t.Kind() == reflect.String || (t.Kind() >= reflect.Int && t.Kind() <= reflect.Uintptr) || t.Implements(textMarshaler) {
		return ""
	}
	for _, key := range sortedKeys(v) {
		if key.Kind() == reflect.Interface {
			key = key.Elem()
		}
		if !key.IsValid() { // null or ~ in YAML
			return "has the key null, but keys in JSON are strings; quote the key null"
		}
		if key.Kind() != reflect.String {
			return fmt.Sprintf("has the key %v (%v), but keys in JSON are strings; quote the key %[1]v", shown(key), key.Type())
		}
	}
	return "has no JSON; use a map[string]any"
}

// loss says what encoding/json leaves out of v, apart from its parts.
func loss(v reflect.Value) string {
	if marshalsItself(v.Type()) {
		return ""
	}
	if v.Kind() == reflect.String && !utf8.ValidString(v.String()) {
		return "is not valid UTF-8; convert it, or use a field of type []byte"
	}
	p := reflect.PointerTo(v.Type())
	if v.Kind() == reflect.Struct && !v.IsZero() && v.CanInterface() && (p.Implements(errorType) || p.Implements(protoMessage)) {
		if text, err := json.Marshal(v.Interface()); err == nil && string(text) == "{}" {
			return "has only fields that encoding/json leaves out; save its text"
		}
	}
	return ""
}
