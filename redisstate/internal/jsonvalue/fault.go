package jsonvalue

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/redisstate/internal/canonicaljson"
)

// Rejected explains why v cannot be marshaled: the path, Go type and remedy for the first part that
// encoding/json rejects. It is empty if there is none. cause is the error of marshaling.
func Rejected(v any, cause error) string {
	value := reflect.ValueOf(v)
	if f := check(rejection).firstFault(value, maxRejectedDepth); f != nil {
		return f.String()
	}
	if canonicaljson.IsTooDeep(cause) { // a type that marshals itself has added the excess depth
		return "the value " + canonicaljson.TooDeep
	}
	return check(invalidText).firstFault(value, maxRejectedDepth).String() // unlike encoding/json, protojson rejects invalid UTF-8
}

// signsOfLoss are byte sequences whose presence in JSON suggests that encoding has lost something. encoding/json writes
// a struct without exported fields as {}, and replaces invalid UTF-8 with U+FFFD. Go 1.26 and other codecs write that
// replacement as an escape, and Go 1.27 as the character itself.
var signsOfLoss = func() [][]byte {
	replaced, _ := json.Marshal("\xff") // it cannot fail for a string
	return slices.CompactFunc([][]byte{[]byte(`{}`), []byte(`\ufffd`), bytes.Trim(replaced, `"`)}, bytes.Equal)
}()

// Lost returns the path, Go type and remedy for a part of v that encoding/json silently dropped from its output: bytes
// of a string that are not UTF-8, or the text of an error.
func Lost(v any, output []byte) string {
	if !slices.ContainsFunc(signsOfLoss, func(sign []byte) bool { return bytes.Contains(output, sign) }) {
		return "" // the usual case, which avoids walking through v
	}
	f := check(loss).firstFault(reflect.ValueOf(v), maxLostDepth)
	if m := MessageOf(v); f != nil && m != nil && decodesTo(output, m, unmarshalMessage) { // protojson encoded v without loss
		return ""
	}
	return f.String()
}

const (
	// maxRejectedDepth bounds the search in cyclic values.
	maxRejectedDepth = 1000
	// maxLostDepth is deep enough to search the whole of a value with canonicaljson.MaxDepth levels, each of which may be a struct
	// behind an interface and a pointer.
	maxLostDepth = 4 * canonicaljson.MaxDepth
	// maxPath is the length in bytes to which a path in an error message is cut.
	maxPath = 200
)

// fault is what is wrong with a part of a value.
type fault struct {
	path   string // the path to the faulty part, like ".tools[2].name"
	of     reflect.Type
	reason string
}

// String describes the fault. It returns "" if f is nil.
func (f *fault) String() string {
	if f == nil {
		return ""
	}
	path := cmp.Or(strings.TrimPrefix(f.path, "."), "the value")
	return fmt.Sprintf("%s (%v) %s", path, f.of, f.reason)
}

// prepend adds a step to the front of the path. Building the path backward means that nothing is
// formatted for values without a fault.
func (f *fault) prepend(step string) *fault {
	f.path = excerpt.Of(step+f.path, maxPath)
	return f
}

// check returns why a value is faulty, or "". It does not look inside the value.
type check func(reflect.Value) (reason string)

// firstFault checks v and everything that encoding/json writes for it, except inside types that
// marshal themselves. It returns nil if it finds no fault.
func (c check) firstFault(v reflect.Value, depthLeft int) *fault {
	if !v.IsValid() {
		return nil
	}
	if depthLeft < 0 {
		return &fault{of: v.Type(), reason: `has a cycle or is nested too deeply (the limit is 10,000 levels); omit the field with the tag json:"-"`}
	}
	if reason := c(v); reason != "" {
		return &fault{of: v.Type(), reason: reason}
	}
	if MarshalsItself(v.Type()) {
		return nil
	}

	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return c.firstFault(v.Elem(), depthLeft-1)
	case reflect.Struct:
		return c.inFields(v, depthLeft-1)
	case reflect.Slice, reflect.Array:
		return c.inElements(v, depthLeft-1)
	case reflect.Map:
		return c.inMembers(v, depthLeft-1)
	}
	return nil
}

func (c check) inFields(v reflect.Value, depthLeft int) *fault {
	for field, value := range v.Fields() {
		if !isEncoded(field) {
			continue
		}
		if f := c.firstFault(value, depthLeft); f != nil {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			return f.prepend("." + cmp.Or(name, field.Name))
		}
	}
	return nil
}

func (c check) inElements(v reflect.Value, depthLeft int) *fault {
	if v.Type().Elem() == reflect.TypeFor[byte]() { // skip bytes: there may be millions, and all can be encoded
		return nil
	}
	for i := range v.Len() {
		if f := c.firstFault(v.Index(i), depthLeft); f != nil {
			return f.prepend(fmt.Sprintf("[%d]", i))
		}
	}
	return nil
}

func (c check) inMembers(v reflect.Value, depthLeft int) *fault {
	for i, key := range sortedKeys(v) {
		f := c.firstFault(key, depthLeft)
		if f == nil {
			f = c.firstFault(v.MapIndex(key), depthLeft)
		}
		if f != nil {
			return f.prepend(fmt.Sprintf("[key %d of %d]", i+1, v.Len())) // the key itself may be secret
		}
	}
	return nil
}

// sortedKeys returns the keys of a map in an order that makes each search find the same fault.
func sortedKeys(v reflect.Value) []reflect.Value {
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(textOf(a), textOf(b)) })
	return keys
}

func textOf(key reflect.Value) string {
	if key.Kind() == reflect.String {
		return key.String()
	}
	return fmt.Sprint(key)
}

// rejection explains why encoding/json rejects v. It does not look at the children of v.
func rejection(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Float32, reflect.Float64:
		if n := v.Float(); math.IsInf(n, 0) || math.IsNaN(n) {
			return fmt.Sprintf("is %v, which JSON cannot represent; write it as a string, or omit it", n)
		}
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		return `has no JSON encoding; omit it, in a struct with the tag json:"-"`
	case reflect.Map:
		return badKey(v)
	}
	if MarshalsItself(v.Type()) && v.CanInterface() {
		_, err := json.Marshal(v.Interface())
		if canonicaljson.IsTooDeep(err) {
			return canonicaljson.TooDeep
		}
		if err != nil {
			return "failed to marshal itself; use another value"
		}
	}
	return ""
}

// badKey describes a key of a map that cannot be the name of a JSON member. Maps from YAML often have such keys.
func badKey(v reflect.Value) string {
	onlyKeys := reflect.MakeMap(reflect.MapOf(v.Type().Key(), reflect.TypeFor[bool]()))
	for key := range v.Seq() {
		if key.CanInterface() {
			onlyKeys.SetMapIndex(key, reflect.ValueOf(true))
		}
	}
	// Let encoding/json decide, because the keys that it accepts depend on the version of Go.
	if _, err := json.Marshal(onlyKeys.Interface()); err == nil {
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
			return fmt.Sprintf("has a key of type %v, but keys in JSON are strings; quote the key", key.Type())
		}
	}
	return "has no JSON encoding; use a map[string]any"
}

// loss explains what encoding/json drops from v. It does not look at the children of v.
func loss(v reflect.Value) string {
	if v.Kind() == reflect.String {
		return invalidText(v)
	}
	if !isErrorOrMessage(v.Type()) || MarshalsItself(v.Type()) || v.IsZero() || !v.CanInterface() {
		return ""
	}
	if text, err := json.Marshal(v.Interface()); err == nil && string(text) == "{}" && !isEmptyMessage(v) {
		return "has only fields that encoding/json omits; save its text instead"
	}
	return ""
}

func invalidText(v reflect.Value) string {
	if v.Kind() == reflect.String && !utf8.ValidString(v.String()) && !MarshalsItself(v.Type()) {
		return "is not valid UTF-8; convert it, or use a field of type []byte"
	}
	return ""
}

// isErrorOrMessage reports whether t is a struct that implements error or proto.Message. Such structs often keep all
// their content in unexported fields.
func isErrorOrMessage(t reflect.Type) bool {
	if t.Kind() != reflect.Struct {
		return false
	}
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[error]()) || p.Implements(protoMessage)
}
