package redisstate

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strconv"
	"testing"
	"time"
	_ "time/tzdata" // for machines without a time zone database

	"pgregory.net/rapid"
)

// rowType is a generated type, and a generator of its values.
type rowType struct {
	reflect.Type
	isLossy bool // JSON changes some of its values
	value   func(t *rapid.T) reflect.Value
}

func leaf[T any](isLossy bool, values ...T) rowType {
	return rowType{Type: reflect.TypeFor[T](), isLossy: isLossy, value: func(t *rapid.T) reflect.Value {
		return reflect.ValueOf(&values[rapid.IntRange(0, len(values)-1).Draw(t, "value")]).Elem()
	}}
}

type (
	cents    struct{ n int }
	redacted string
	note     struct{ Note string }
	remark   struct{ Note string }
	twoNotes struct { // JSON drops both
		note
		remark
	}
)

func (redacted) MarshalText() ([]byte, error) { return []byte("***"), nil }

func leafTypes(t *testing.T) []rowType {
	t.Helper()
	berlin, err := time.LoadLocation("Europe/Berlin")
	must(t, err)
	at := time.Unix(1_800_000_000, 123)
	return []rowType{
		leaf(false, false, true),
		leaf[int64](false, 0, -1, math.MaxInt64),
		leaf(false, 0, 0.1, 1e21, 1.5e-7),
		leaf(false, "", "<a & b>", "é\u2028\n"),
		leaf(false, nil, []byte{}, []byte{0, 0xff}),
		leaf(false, time.Time{}, at, at.UTC(), at.In(berlin), at.In(time.FixedZone("IST", 19800))),
		leaf(false, nil, big.NewInt(7), new(big.Int).Lsh(big.NewInt(1), 100)),
		leaf[json.RawMessage](false, nil, []byte(`null`), []byte(`{"a": [1, "x & y, \\u003c"]}`), []byte(`["<"]`), []byte("[\n\t1.0\n]")),
		leaf[any](false, nil, "a", 0.5, float64(1799142266123456789), json.Number("9007199254740993"), []any{}, map[string]any{"a": []any{true}}),
		leaf[any](true, int64(5), at, []string{"a"}, json.Number("1"), map[string]any(nil)),
		leaf(true, math.Copysign(0, -1), math.Inf(1)),
		leaf(true, "a", "\xff"),
		leaf(true, cents{}, cents{4200}),
		leaf[redacted](true, "", "secret"),
		leaf(true, balance{}, balance{500}),
		leaf(true, twoNotes{}, twoNotes{note{"a"}, remark{"b"}}),
	}
}

func drawType(t *rapid.T, leaves []rowType, depth int) rowType {
	kind := reflect.Invalid
	if depth > 0 {
		kind = rapid.SampledFrom([]reflect.Kind{reflect.Struct, reflect.Slice, reflect.Map, reflect.Pointer, reflect.Array, reflect.Invalid}).Draw(t, "kind")
	}
	switch kind {
	case reflect.Invalid:
		return leaves[rapid.IntRange(0, len(leaves)-1).Draw(t, "leaf")]
	case reflect.Struct:
		return drawStruct(t, leaves, depth-1)
	}
	return containerOf(kind, drawType(t, leaves, depth-1))
}

func drawStruct(t *rapid.T, leaves []rowType, depth int) (row rowType) {
	var types []rowType
	var fields []reflect.StructField
	for i := range rapid.IntRange(1, 4).Draw(t, "fields") {
		of, tag := drawType(t, leaves, depth), rapid.SampledFrom([]string{"", ",omitempty", ",omitzero", "", "-", "same"}).Draw(t, "tag")
		row.isLossy = row.isLossy || of.isLossy || tag == "-" || tag == "same"
		types = append(types, of)
		fields = append(fields, reflect.StructField{Name: fmt.Sprint("F", i), Type: of.Type, Tag: reflect.StructTag(fmt.Sprintf("json:%q", tag))})
	}
	row.Type = reflect.StructOf(fields)
	row.value = func(t *rapid.T) reflect.Value {
		v := reflect.New(row.Type).Elem()
		for i, of := range types {
			v.Field(i).Set(of.value(t))
		}
		return v
	}
	return row
}

func containerOf(kind reflect.Kind, element rowType) rowType {
	of := map[reflect.Kind]reflect.Type{
		reflect.Slice: reflect.SliceOf(element.Type), reflect.Map: reflect.MapOf(reflect.TypeFor[string](), element.Type),
		reflect.Pointer: reflect.PointerTo(element.Type), reflect.Array: reflect.ArrayOf(2, element.Type),
	}[kind]
	mayBeNull := element.Kind() == reflect.Pointer || element.Kind() == reflect.Slice || element.Kind() == reflect.Map || element.Kind() == reflect.Interface
	isLossy := element.isLossy || kind == reflect.Pointer && mayBeNull // a pointer to nil is decoded as a nil pointer
	return rowType{Type: of, isLossy: isLossy, value: func(t *rapid.T) reflect.Value {
		v, length := reflect.New(of).Elem(), rapid.IntRange(-1, 2).Draw(t, "length")
		switch {
		case length < 0:
		case kind == reflect.Pointer:
			v.Set(reflect.New(element.Type))
			v.Elem().Set(element.value(t))
		case kind == reflect.Map:
			v.Set(reflect.MakeMap(of))
			for i := range length {
				v.SetMapIndex(reflect.ValueOf(strconv.Itoa(i)), element.value(t))
			}
		default:
			if kind == reflect.Slice {
				v.Set(reflect.MakeSlice(of, length, length))
			}
			for i := range length {
				v.Index(i).Set(element.value(t))
			}
		}
		return v
	}}
}

// generatedCodec decodes into the generated type, which cannot be the type argument of a Cache.
type generatedCodec struct {
	stdCodec
	of reflect.Type
}

func (c generatedCodec) Unmarshal(data []byte, v any) error {
	decoded := reflect.New(c.of)
	err := c.stdCodec.Unmarshal(data, decoded.Interface())
	*v.(*any) = decoded.Elem().Interface()
	return err
}

func TestCache_hit_equals_the_miss_for_generated_types(t *testing.T) {
	t.Parallel()
	client, leaves, id := newClient(t, newServer(t)), leafTypes(t), 0
	rapid.Check(t, func(t *rapid.T) {
		for range 10 {
			row := drawStruct(t, leaves, 2)
			want, loads, o := row.value(t).Interface(), 0, quiet()
			o.Codec = generatedCodec{of: row.Type}
			cache, err := NewCache(client, CacheOptions[any]{Kind: "row", Load: func(context.Context, string) (any, error) {
				loads++
				return want, nil
			}}, o)
			if err != nil {
				t.Fatal(err)
			}
			cache.engine.Wait = time.Minute // a busy machine is not an outage
			id++
			for range 2 {
				if got, err := cache.Get(t.Context(), strconv.Itoa(id)); err != nil || !reflect.DeepEqual(got, want) {
					t.Fatalf("got  %#v, %v\nwant %#v", got, err, want)
				}
			}
			if loads != 1 && !row.isLossy {
				t.Fatalf("%#v is not cached", want)
			}
		}
	})
}
