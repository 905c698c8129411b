package exactcopy

import (
	"cmp"
	"encoding/json"
	"math"
	"reflect"
	"regexp"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/compozy/temporal-redis/redisstate/internal/jsonvalue"
)

// DifferenceError reports a difference that no [Patch] repairs.
type DifferenceError struct {
	// Field is the innermost field that differs, like "User.Blocked", or the type of a value that has no fields. It
	// contains no map key or other content.
	Field string
}

func (e *DifferenceError) Error() string { return "JSON would change or omit " + e.Field }

// Diff returns the patch that makes *decoded equal to *original, or a [DifferenceError].
func Diff[T any](original, decoded *T) (Patch, error) {
	c := comparison{visited: make(map[pair]bool)}
	patch, isEqual := c.values(reflect.ValueOf(original).Elem(), reflect.ValueOf(decoded).Elem())
	if !isEqual {
		return nil, &DifferenceError{Field: cmp.Or(c.field, reflect.TypeFor[T]().String())}
	}
	return patch, nil
}

// Equal reports whether *decoded equals *original without a patch.
func Equal[T any](original, decoded *T) bool {
	c := comparison{visited: make(map[pair]bool), isForThisProcess: true}
	patch, isEqual := c.values(reflect.ValueOf(original).Elem(), reflect.ValueOf(decoded).Elem())
	return isEqual && patch == nil
}

// comparison walks through an original value a and its decoded copy b. Its methods report whether the two are equal once
// the patch is applied to b.
type comparison struct {
	visited map[pair]bool // ends the recursion in cycles, which an UnmarshalJSON method can create
	field   string        // see DifferenceError.Field

	isForThisProcess bool // see zonePatch
}

// pair identifies two references that are compared. It needs the type, because a struct and its first field have the
// same address.
type pair struct {
	a, b   uintptr
	of     reflect.Type
	length int
}

func (c *comparison) values(a, b reflect.Value) (_ Patch, isEqual bool) {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() {
		return nil, !a.IsValid() && !b.IsValid()
	}
	switch a.Kind() {
	case reflect.Interface:
		if isFloatAsNumber(a.Elem(), b.Elem()) {
			return isFloat, true
		}
		return c.values(a.Elem(), b.Elem())
	case reflect.Pointer:
		if a.IsNil() || b.IsNil() {
			return nil, a.IsNil() && b.IsNil()
		}
		return c.targets(a, b, 0)
	case reflect.Slice, reflect.Map:
		return c.collections(a, b)
	case reflect.Array:
		return c.elements(a, b)
	case reflect.Struct:
		return c.structs(addressable(a), addressable(b))
	case reflect.Func:
		return nil, a.IsNil() && b.IsNil()
	case reflect.Float32, reflect.Float64:
		return nil, math.Float64bits(a.Float()) == math.Float64bits(b.Float()) // == takes -0 for 0
	}
	return nil, a.Equal(b)
}

// collections compares two slices or maps.
func (c *comparison) collections(a, b reflect.Value) (_ Patch, isEqual bool) {
	switch {
	case a.Len() == 0:
		return emptinessPatch(a, b), true
	case a.Kind() == reflect.Slice && a.Type().Elem().Kind() == reflect.Uint8:
		patch, isEqual := spellingPatch(a.Bytes(), b.Bytes())
		return patch, isEqual || saysEqual(addressable(a), addressable(b)) // a net.IP has 4 or 16 bytes
	case a.Len() != b.Len():
		return nil, false
	}
	return c.targets(a, b, a.Len())
}

// targets compares what two pointers, slices or maps refer to.
func (c *comparison) targets(a, b reflect.Value, length int) (patch Patch, isEqual bool) {
	p := pair{a: a.Pointer(), b: b.Pointer(), of: a.Type(), length: length}
	// If both refer to the same memory, it is a global value. Do not read it, because other goroutines may be changing it.
	if p.a == p.b || c.visited[p] {
		return nil, true
	}
	c.visited[p] = true
	switch a.Kind() {
	case reflect.Pointer:
		patch, isEqual = c.values(a.Elem(), b.Elem())
	case reflect.Slice:
		patch, isEqual = c.elements(a, b)
	default:
		patch, isEqual = c.members(a, b)
	}
	if !isEqual {
		delete(c.visited, p) // the comparison goes on if a method Equal overrules this difference
	}
	return patch, isEqual
}

func (c *comparison) elements(a, b reflect.Value) (patch Patch, isEqual bool) {
	for i := range a.Len() {
		inner, isEqual := c.values(a.Index(i), b.Index(i))
		if !isEqual {
			return nil, false
		}
		if inner != nil {
			patch = with(patch, strconv.Itoa(i), inner)
		}
	}
	return patch, true
}

func (c *comparison) members(a, b reflect.Value) (patch Patch, isEqual bool) {
	for key, member := range a.Seq2() {
		inner, isEqual := c.values(member, b.MapIndex(key))
		if !isEqual {
			return nil, false
		}
		if inner != nil {
			patch = with(patch, nameOfKey(key), inner)
		}
	}
	return patch, true
}

// structs compares two addressable structs.
func (c *comparison) structs(a, b reflect.Value) (patch Patch, isEqual bool) {
	if isTime(a.Type()) {
		return zonePatch(timeOf(a), timeOf(b), c.isForThisProcess)
	}
	if m := messageOf(a); m != nil {
		return nil, proto.Equal(m, messageOf(b))
	}
	for i := range a.NumField() {
		inner, isEqual := c.values(fieldOf(a, i), fieldOf(b, i))
		if inner != nil {
			patch = with(patch, strconv.Itoa(i), inner)
		}
		if isEqual {
			continue
		}
		field := a.Type().Field(i)
		if !holdsDigits(field) || !isNumber(a) || !saysEqual(a, b) {
			c.field = cmp.Or(c.field, cmp.Or(a.Type().Name(), "struct")+"."+field.Name)
			return nil, false
		}
		c.field = ""
	}
	return patch, true
}

// isFloatAsNumber reports whether a is a float64 that was decoded as the json.Number b, because it looks like a large id.
func isFloatAsNumber(a, b reflect.Value) bool {
	if a.Kind() != reflect.Float64 || b.Kind() != reflect.String {
		return false
	}
	original, isPlain := reflect.TypeAssert[float64](a)
	number, _ := reflect.TypeAssert[json.Number](b)
	decoded, err := number.Float64()
	return isPlain && err == nil && decoded == original
}

// holdsDigits reports whether a field can be part of the representation of a number. A currency cannot, although a
// method Cmp may ignore it.
func holdsDigits(field reflect.StructField) bool {
	t := field.Type
	if t.Kind() == reflect.Pointer {
		return !field.IsExported() && t.Elem().PkgPath() == "math/big"
	}
	return !field.IsExported() && t.Kind() != reflect.String && t.Kind() != reflect.Interface && t.Kind() != reflect.Map
}

var numberText = regexp.MustCompile(`^"?-?[\d.]+([eE/][-+]?\d+)?"?$`)

// isNumber reports whether the JSON of an addressable value is a number or a fraction, with or without quotes. The method
// Equal of another type, such as a user, may compare only ids.
func isNumber(v reflect.Value) bool {
	text, _ := json.Marshal(v.Addr().Interface())
	return numberText.Match(text)
}

// saysEqual reports whether two addressable values have a type that marshals itself, and are equal according to its
// method Equal or Cmp.
func saysEqual(a, b reflect.Value) bool {
	if !jsonvalue.MarshalsItself(a.Type()) {
		return false
	}
	// The names are constants, because the linker keeps all methods of a program that looks one up by a variable.
	return returns(a.Addr().MethodByName("Equal"), b, true) || returns(a.Addr().MethodByName("Cmp"), b, 0)
}

// returns reports whether a method exists, takes the argument or its address, and returns want for it.
func returns(method, argument reflect.Value, want any) bool {
	if !method.IsValid() || method.Type().NumIn() != 1 || method.Type().NumOut() != 1 {
		return false
	}
	if method.Type().In(0) != argument.Type() {
		argument = argument.Addr()
	}
	return method.Type().In(0) == argument.Type() && method.Call([]reflect.Value{argument})[0].Interface() == want
}

// messageOf returns the protobuf message that an addressable struct is, or nil.
func messageOf(v reflect.Value) proto.Message {
	if m, isMessage := reflect.TypeAssert[proto.Message](v.Addr()); isMessage {
		return jsonvalue.MessageOf(m)
	}
	return nil
}

// addressable returns v, or a shallow copy if v is in a map or an interface.
func addressable(v reflect.Value) reflect.Value {
	if v.CanAddr() {
		return v
	}
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	return copied
}

// fieldOf returns a field of an addressable struct, without the restrictions that package reflect puts on unexported
// ones. A type that marshals itself may keep a time or a decimal there.
func fieldOf(v reflect.Value, i int) reflect.Value {
	field := v.Field(i)
	if field.CanSet() {
		return field
	}
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
}
