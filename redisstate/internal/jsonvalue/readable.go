package jsonvalue

import (
	"reflect"
	"sync"
)

var readable sync.Map // reflect.Type -> bool

// ReadsBack reports whether encoding/json can read every value of a type that it can write. If not, it may
// still read some: a field of an interface type is readable while it is nil, for example.
func ReadsBack(t reflect.Type) bool {
	if known, ok := readable.Load(t); ok {
		return known == true
	}
	reads := readsBack(t, map[reflect.Type]bool{})
	readable.Store(t, reads)
	return reads
}

// readsBack computes the result of ReadsBack, without the cache. seen ends the recursion in recursive types.
func readsBack(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return true
	}
	seen[t] = true
	if unmarshalsItself(t) {
		return true
	}
	if MarshalsItself(t) {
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
			if !isEncoded(f) {
				continue
			}
			cannotAllocate := !f.IsExported() && f.Type.Kind() == reflect.Pointer // an embedded pointer to an unexported struct
			if cannotAllocate || !readsBack(f.Type, seen) {
				return false
			}
		}
	}
	return true
}
