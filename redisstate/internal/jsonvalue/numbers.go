package jsonvalue

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// unmarshalLongNumbers decodes all numbers in interfaces as json.Number, and then converts to
// float64 those that lose no precision.
func unmarshalLongNumbers(data []byte, v any) error {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(v); err != nil {
		return err
	}
	restoreFloats(reflect.ValueOf(v), make(map[uintptr]bool))
	return nil
}

// exactDigits is the number of decimal digits that every float64 can hold.
const exactDigits = 15

// hasLongNumber reports whether data may contain a number with more than exactDigits digits. It can mistake digits in a
// string for one. Each read of a config calls it, so it examines only every 16th byte until it finds a digit: a longer
// number includes one of those bytes.
func hasLongNumber(data []byte) bool {
	isDigitOrPoint := func(i int) bool { return '0' <= data[i] && data[i] <= '9' || data[i] == '.' }
	for i := exactDigits; i < len(data); i += exactDigits + 1 {
		if !isDigitOrPoint(i) {
			continue
		}
		start := i
		for start > 0 && isDigitOrPoint(start-1) {
			start--
		}
		for i < len(data) && isDigitOrPoint(i) {
			i++
		}
		mayBeNumber := start == 0 || strings.IndexByte(":,[- \t\r\n", data[start-1]) >= 0
		if mayBeNumber && i-start-bytes.Count(data[start:i], []byte(".")) > exactDigits {
			return true
		}
	}
	return false
}

// restoreFloats replaces each json.Number in an interface with a float64, if that has the same
// digits. visited holds the pointers already followed, since the caller's value may be cyclic.
func restoreFloats(v reflect.Value, visited map[uintptr]bool) {
	if unmarshalsItself(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		if v.IsNil() || !v.CanSet() {
			return
		}
		number, isNumber := reflect.TypeAssert[json.Number](v.Elem())
		if !isNumber {
			restoreFloats(v.Elem(), visited)
			return
		}
		if f, exact := exactFloat(number); exact {
			v.Set(reflect.ValueOf(f))
		}
	case reflect.Pointer:
		if !v.IsNil() && !visited[v.Pointer()] {
			visited[v.Pointer()] = true
			restoreFloats(v.Elem(), visited)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() || field.Anonymous {
				restoreFloats(value, visited)
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			restoreFloats(v.Index(i), visited)
		}
	case reflect.Map:
		if !v.CanInterface() { // the map is in an unexported field, which the decoder has skipped too
			return
		}
		for key, value := range v.Seq2() {
			settable := reflect.New(value.Type()).Elem() // map values are not settable
			settable.Set(value)
			restoreFloats(settable, visited)
			v.SetMapIndex(key, settable)
		}
	}
}

// exactFloat converts a number to a float64, and reports whether no digits were lost. That is the case if formatting
// the float64 reproduces the digits, either at the number's own precision or in the shortest form.
//
// An integer may be an id, so it needs both. 1541815603606036480 is a float64, but is encoded as 1541815603606036500.
func exactFloat(number json.Number) (f float64, exact bool) {
	f, err := number.Float64()
	if err != nil {
		return 0, false
	}
	digits := digitsOf(number.String())
	if len(digits) <= exactDigits {
		return f, true
	}
	if !strings.ContainsAny(number.String(), ".eE") {
		encoded, _ := json.Marshal(f) // it cannot fail for a finite number
		return f, string(encoded) == number.String() && strconv.FormatFloat(f, 'f', 0, 64) == number.String()
	}
	asMany := digitsOf(strconv.FormatFloat(f, 'e', len(digits)-1, 64))
	fewest := digitsOf(strconv.FormatFloat(f, 'e', -1, 64))
	return f, asMany == digits || strings.TrimRight(fewest, "0") == strings.TrimRight(digits, "0")
}

// digitsOf returns the digits of a number without sign, leading zeros, point and exponent.
func digitsOf(text string) string {
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		text = text[:i]
	}
	return strings.TrimLeft(strings.Replace(text, ".", "", 1), "-0")
}
