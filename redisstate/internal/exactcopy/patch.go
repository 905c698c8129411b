package exactcopy

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
)

// Patch holds the details that JSON has dropped from a value. It is nil if there are none. It survives JSON itself,
// and is one of these:
//
//   - A map[string]any has the patches of fields or elements by their indexes, or of a map's members by their keys.
//   - A string describes the location of a time (zone.go), an empty slice or map, a float64, or a spelling of JSON
//     (spelling.go).
//
// Pointers and interfaces add no level. For example, {"2":{"0":"Local"}} means that the first element of the third
// field is a local time. Patches are stored in Redis, so a change of this format needs a new formatVersion.
type Patch = any

// Patches of slices and maps without elements.
const (
	isNil   = "nil"
	isEmpty = "empty"
)

// isFloat is the patch of an interface whose json.Number has to become a float64.
const isFloat = "float"

var errMisfit = errors.New("the stored details do not fit the value")

// Apply puts the details of a patch into *decoded.
func Apply[T any](decoded *T, patch Patch) error {
	return apply(reflect.ValueOf(decoded).Elem(), patch)
}

// apply changes v, which is addressable.
func apply(v reflect.Value, patch Patch) error {
	switch {
	case patch == nil:
		return nil
	case (v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface) && v.IsNil():
		return errMisfit
	case v.Kind() == reflect.Pointer:
		return apply(v.Elem(), patch)
	case v.Kind() == reflect.Interface && v.NumMethod() == 0 && patch == isFloat:
		number, _ := reflect.TypeAssert[json.Number](v.Elem())
		f, err := number.Float64()
		if err != nil {
			return errMisfit
		}
		v.Set(reflect.ValueOf(f))
		return nil
	case v.Kind() == reflect.Interface:
		inner := addressable(v.Elem())
		err := apply(inner, patch)
		v.Set(inner)
		return err
	}
	parts, hasParts := patch.(map[string]any)
	switch {
	case !hasParts:
		detail, _ := patch.(string)
		return applyDetail(v, detail)
	case v.Kind() == reflect.Map:
		return applyToMembers(v, parts)
	}
	return applyByIndex(v, parts)
}

func applyToMembers(v reflect.Value, parts map[string]any) error {
	for key, member := range v.Seq2() {
		if patch := parts[nameOfKey(key)]; patch != nil {
			member = addressable(member)
			if err := apply(member, patch); err != nil {
				return err
			}
			v.SetMapIndex(key, member)
		}
	}
	return nil
}

// applyByIndex changes the fields of a struct, or the elements of a slice or an array.
func applyByIndex(v reflect.Value, parts map[string]any) error {
	for name, patch := range parts {
		i, err := strconv.Atoi(name)
		switch {
		case err != nil || i < 0:
			err = errMisfit
		case v.Kind() == reflect.Struct && i < v.NumField():
			err = apply(fieldOf(v, i), patch)
		case (v.Kind() == reflect.Slice || v.Kind() == reflect.Array) && i < v.Len():
			err = apply(v.Index(i), patch)
		default:
			err = errMisfit
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func applyDetail(v reflect.Value, detail string) error {
	isSlice, isMap := v.Kind() == reflect.Slice, v.Kind() == reflect.Map
	switch {
	case isTime(v.Type()):
		return applyZone(v, detail)
	case (isSlice || isMap) && detail == isNil:
		v.SetZero()
	case isSlice && detail == isEmpty:
		v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	case isMap && detail == isEmpty:
		v.Set(reflect.MakeMap(v.Type()))
	case isSlice && v.Type().Elem().Kind() == reflect.Uint8:
		v.SetBytes(respell(v.Bytes(), detail))
	default:
		return errMisfit
	}
	return nil
}

// emptinessPatch returns the patch for a slice or map whose original has no elements. With the tag omitempty, an empty
// one is decoded as nil, and a nil json.RawMessage is decoded as the text null.
func emptinessPatch(original, decoded reflect.Value) Patch {
	switch {
	case decoded.Len() == 0 && decoded.IsNil() == original.IsNil():
		return nil
	case original.IsNil():
		return isNil
	}
	return isEmpty
}

// with adds the patch of a part to the patch of the whole, which may be nil.
func with(whole Patch, name string, part Patch) Patch {
	parts, exists := whole.(map[string]any)
	if !exists {
		parts = make(map[string]any)
	}
	parts[name] = part
	return parts
}

func nameOfKey(key reflect.Value) string {
	if key.Kind() == reflect.String {
		return key.String()
	}
	return fmt.Sprint(key)
}
