package canonicaljson

import (
	"reflect"
	"sync"
)

var readable sync.Map // reflect.Type -> bool

// ReadsBack reports whether encoding/json can read all values of a type that it can write. If not,
// it depends on the value: an interface that is nil can be read, for example.
func ReadsBack(t reflect.Type) bool {
	if known, ok := readable.Load(t); ok {
		return known == true
	}
	reads := readsBack(t, map[reflect.Type]bool{})
	readable.Store(t, reads)
	return reads
}

// readsBack does this for a type and all that it contains. seen has the types under examination.
func readsBack(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return true
	}
	seen[t] = true
	if unmarshalsItself(t) {
		return true
	}
	if marshalsItself(t) {
		return false
	}
	switch t.Kind() {
	case reflect.Interface:
		return t.NumMethod() == 0
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return readsBack(t.Elem(), seen)
	case reflect.Map:
		return readsBack(t.Key(), seen) && readsBack(t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			hidden := !f.IsExported()
			if (hidden && !f.Anonymous) || f.Tag.Get("json") == "-" {
				continue
			}
			if (hidden && f.Type.Kind() == reflect.Pointer) || !readsBack(f.Type, seen) {
				return false
			}
		}
	}
	return true
}
