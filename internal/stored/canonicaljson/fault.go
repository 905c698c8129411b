package canonicaljson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// Refused explains why v has no JSON: place, Go type and remedy of the first part that
// encoding/json refuses. It is empty if there is none.
func Refused(v any) string { return firstFault(part{value: reflect.ValueOf(v)}, refusal) }

// Lost does the same for a part of v that is missing in the JSON that encoding/json made without an
// error: bytes of a string that are not UTF-8, or the text of an error.
func Lost(v any, made []byte) string {
	// Most texts need no search. encoding/json writes U+FFFD as an escape only where it replaces invalid
	// bytes, and it writes a struct without exported fields as {}.
	if !bytes.Contains(made, []byte(`\ufffd`)) && !bytes.Contains(made, []byte(`{}`)) {
		return ""
	}
	return firstFault(part{value: reflect.ValueOf(v)}, loss)
}

const (
	maxFaultDepth = 1000 // bounds the search in values that contain themselves
	maxPlace      = 200  // bytes of a place in a message
	maxShownKey   = 40   // bytes of a map's key in it
)

// part is a value, or something inside of it.
type part struct {
	value reflect.Value
	place string // the way to it, like ".tools[2].name"
	depth int
}

// firstFault calls check for p and for everything that encoding/json writes for it, except inside of types that
// marshal themselves. It returns the first answer with its place, or "" if there is none.
func firstFault(p part, check func(reflect.Value) string) string {
	if !p.value.IsValid() {
		return ""
	}
	fault := check(p.value)
	if p.depth > maxFaultDepth {
		fault = `contains itself, or has too many levels; leave the field that leads back out, with the tag json:"-"`
	}
	if fault != "" {
		place := cmp.Or(strings.TrimPrefix(p.place, "."), "the value")
		return fmt.Sprintf("%s (%v) %s", excerpt.Of(place, maxPlace), p.value.Type(), fault)
	}

	if marshalsItself(p.value.Type()) {
		return ""
	}
	for name, value := range children(p.value) {
		child := part{value: value, place: p.place + name, depth: p.depth + 1}
		if found := firstFault(child, check); found != "" {
			return found
		}
	}
	return ""
}

// children yields what encoding/json writes directly inside of v, each with its step in a place.
func children(v reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		switch v.Kind() {
		case reflect.Pointer, reflect.Interface:
			yield("", v.Elem())
		case reflect.Struct:
			for field, value := range v.Fields() {
				if !isEncoded(field) {
					continue
				}
				name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
				if !yield("."+cmp.Or(name, field.Name), value) {
					return
				}
			}
		case reflect.Slice, reflect.Array:
			for i := range v.Len() {
				if !yield(fmt.Sprintf("[%d]", i), v.Index(i)) {
					return
				}
			}
		case reflect.Map:
			for _, key := range sortedKeys(v) {
				name := "." + shown(key)
				if !yield(name, key) {
					return
				}
				if !yield(name, v.MapIndex(key)) {
					return
				}
			}
		}
	}
}

func sortedKeys(v reflect.Value) []reflect.Value {
	return slices.SortedFunc(v.Seq(), func(a, b reflect.Value) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
}

func shown(key reflect.Value) string { return excerpt.Line(fmt.Sprint(key), maxShownKey) }

// refusal says why encoding/json refuses v. It does not look at the children of v.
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

// badKey names a key of a map that cannot be the name of a JSON member. Maps from YAML often have such keys.
func badKey(v reflect.Value) string {
	t := v.Type().Key()
	isInteger := t.Kind() >= reflect.Int && t.Kind() <= reflect.Uintptr
	if t.Kind() == reflect.String || isInteger || t.Implements(textMarshaler) {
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

// loss says what encoding/json leaves out of v. It does not look at the children of v.
func loss(v reflect.Value) string {
	if marshalsItself(v.Type()) {
		return ""
	}
	if v.Kind() == reflect.String && !utf8.ValidString(v.String()) {
		return "is not valid UTF-8; convert it, or use a field of type []byte"
	}
	if !isErrorOrMessage(v.Type()) || v.IsZero() || !v.CanInterface() {
		return ""
	}
	if text, err := json.Marshal(v.Interface()); err == nil && string(text) == "{}" {
		return "has only fields that encoding/json leaves out; save its text"
	}
	return ""
}

// isErrorOrMessage reports whether t is a struct of a kind whose unexported fields often hold all its content.
func isErrorOrMessage(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return t.Kind() == reflect.Struct && (p.Implements(reflect.TypeFor[error]()) || p.Implements(protoMessage))
}
