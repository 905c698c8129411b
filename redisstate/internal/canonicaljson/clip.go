package canonicaljson

import (
	"reflect"
	"slices"
)

// Clip removes the spare capacity of all slices that the exported fields of v lead to, so that append copies them instead
// of writing into memory that others share. v is a pointer to a value that was just decoded.
func Clip(v any) { make(clipper).clip(reflect.ValueOf(v)) }

// clipper has the references that it has followed, since an UnmarshalJSON method may create cycles. Such a method may
// also refer to global values, so a clipper writes only where something changes.
type clipper map[reference]bool

// reference needs the type, because a struct and its first field have the same address.
type reference struct {
	address uintptr
	of      reflect.Type
	length  int // of a slice
}

func (c clipper) isFirstVisit(v reflect.Value) bool {
	to := reference{address: v.Pointer(), of: v.Type()}
	if v.Kind() == reflect.Slice {
		to.length = v.Len()
	}
	isFirst := !v.IsNil() && !c[to]
	c[to] = true
	return isFirst
}

// clip reports whether it has changed v itself, and not only what v refers to.
func (c clipper) clip(v reflect.Value) (changed bool) {
	switch v.Kind() {
	case reflect.Pointer:
		if isComposite(v.Type().Elem()) && c.isFirstVisit(v) {
			c.clip(v.Elem())
		}
	case reflect.Interface:
		return c.clipInterface(v)
	case reflect.Struct:
		return c.clipFields(v)
	case reflect.Array:
		return c.clipElements(v)
	case reflect.Slice:
		if isComposite(v.Type().Elem()) && c.isFirstVisit(v) {
			c.clipElements(v)
		}
		return clipSlice(v)
	case reflect.Map:
		c.clipMembers(v)
	}
	return false
}

// clipSlice clips v if it is a slice, and does not look at its elements.
func clipSlice(v reflect.Value) (changed bool) {
	changed = v.Kind() == reflect.Slice && v.Cap() > v.Len() && v.CanSet()
	if changed {
		v.SetCap(v.Len())
	}
	return changed
}

func (c clipper) clipInterface(v reflect.Value) (changed bool) {
	if v.IsNil() || !v.CanSet() || !isComposite(v.Elem().Type()) {
		return false
	}
	settable := reflect.New(v.Elem().Type()).Elem()
	settable.Set(v.Elem())
	changed = c.clip(settable)
	if changed {
		v.Set(settable)
	}
	return changed
}

func (c clipper) clipFields(v reflect.Value) (changed bool) {
	for i := range v.NumField() {
		switch field := v.Field(i); {
		case !isComposite(field.Type()):
		case isEncoded(v.Type().Field(i)):
			changed = c.clip(field) || changed
		default: // it may refer to an object that other goroutines change
			changed = clipSlice(field) || changed
		}
	}
	return changed
}

func (c clipper) clipElements(v reflect.Value) (changed bool) {
	for i := range v.Len() {
		changed = c.clip(v.Index(i)) || changed
	}
	return changed
}

func (c clipper) clipMembers(v reflect.Value) {
	if !v.CanInterface() || !isComposite(v.Type().Elem()) || !c.isFirstVisit(v) {
		return
	}
	settable := reflect.New(v.Type().Elem()).Elem()
	for member := v.MapRange(); member.Next(); {
		settable.SetIterValue(member)
		if c.clip(settable) {
			v.SetMapIndex(member.Key(), settable)
		}
	}
}

var compositeKinds = []reflect.Kind{reflect.Interface, reflect.Map, reflect.Slice, reflect.Struct, reflect.Pointer, reflect.Array}

func isComposite(t reflect.Type) bool { return slices.Contains(compositeKinds, t.Kind()) }
