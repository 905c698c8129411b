package refsearch

import (
	"encoding/json"
	"reflect"
	"strings"
	"sync"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
)

// plan says how to search the values of one type.
type plan struct {
	mayHaveRefs bool
	isEncoded   bool    // the type provides its own JSON
	fields      []field // of a struct: those that may be an id or a digest, or have references
}

type field struct {
	index int
	name  string
}

var plans sync.Map // *plan by reflect.Type

func planOf(t reflect.Type) *plan {
	known, isKnown := plans.Load(t)
	if !isKnown {
		known, _ = plans.LoadOrStore(t, newPlan(t))
	}
	p, _ := known.(*plan)
	return p
}

func newPlan(t reflect.Type) *plan {
	p := &plan{mayHaveRefs: mayHaveRefs(t, false, map[visit]bool{}), isEncoded: isEncoded(t)}
	if t.Kind() != reflect.Struct {
		return p
	}
	for f := range t.Fields() {
		if isInJSON(f) && (isText(f.Type) || mayHaveRefs(f.Type, false, map[visit]bool{})) {
			p.fields = append(p.fields, field{index: f.Index[0], name: nameOf(f)})
		}
	}
	return p
}

// visit is a call of mayHaveRefs. Remembering the calls ends the recursion in a type that contains itself.
type visit struct {
	t           reflect.Type
	withPrivate bool
}

// mayHaveRefs reports whether a value of a type can contain a reference. Private fields count inside a type that provides
// its own JSON.
func mayHaveRefs(t reflect.Type, withPrivate bool, seen map[visit]bool) bool {
	withPrivate = withPrivate || isEncoded(t)
	if seen[visit{t, withPrivate}] {
		return false
	}
	seen[visit{t, withPrivate}] = true
	switch t.Kind() {
	case reflect.Interface:
		return true
	case reflect.Pointer, reflect.Array:
		return mayHaveRefs(t.Elem(), withPrivate, seen)
	case reflect.Slice:
		mayBeJSON := withPrivate && t.Elem().Kind() == reflect.Uint8
		return mayBeJSON || mayHaveRefs(t.Elem(), withPrivate, seen)
	case reflect.Map:
		return (isText(t.Key()) && isText(t.Elem())) || mayHaveRefs(t.Elem(), withPrivate, seen)
	case reflect.Struct:
		texts, hasID := 0, false
		for f := range t.Fields() {
			switch {
			case !withPrivate && !isInJSON(f):
			case isText(f.Type):
				texts, hasID = texts+1, hasID || isNameOfID(nameOf(f))
			case mayHaveRefs(f.Type, withPrivate, seen):
				return true
			}
		}
		return hasID && texts >= 2
	}
	return false
}

func isEncoded(t reflect.Type) bool {
	return t == reflect.TypeFor[commonpb.Payload]() || t == reflect.TypeFor[converter.RawValue]() ||
		reflect.PointerTo(t).Implements(reflect.TypeFor[json.Marshaler]())
}

func isInJSON(f reflect.StructField) bool {
	return (f.IsExported() || f.Anonymous) && f.Tag.Get("json") != "-"
}

// nameOf returns the name of a field in JSON if that is the name of an id, and otherwise its name in Go.
func nameOf(f reflect.StructField) string {
	if inJSON, _, _ := strings.Cut(f.Tag.Get("json"), ","); isNameOfID(inJSON) {
		return inJSON
	}
	return f.Name
}

func isText(t reflect.Type) bool {
	return t.Kind() == reflect.String || (t.Kind() == reflect.Pointer && t.Elem().Kind() == reflect.String)
}

func isNameOfID(name string) bool { return strings.EqualFold(name[max(len(name)-2, 0):], "id") }
