package jsonvalue

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/compozy/temporal-redis/redisstate/internal/canonicaljson"
)

// MinSize returns a number of bytes that the canonical form of Marshal(v) has at least. It stops counting once it is
// above limit. Encoding takes many times the memory of a value, so MinSize finds a value that is too large before that.
func MinSize(v any, limit int) int {
	c := sizeCounter{limit: limit}
	c.addAny(v, 0)
	if c.mayHaveCycle {
		return 0
	}
	return c.size
}

// maxCountedDepth is the depth at which MinSize gives up, and leaves it to Marshal to report a cycle.
const maxCountedDepth = 200

type sizeCounter struct {
	size, limit  int
	mayHaveCycle bool
}

func (c *sizeCounter) isDone(depth int) bool {
	c.mayHaveCycle = c.mayHaveCycle || depth > maxCountedDepth
	return c.mayHaveCycle || c.size > c.limit
}

// addAny counts the usual contents of an interface without reflection, because each save runs it.
func (c *sizeCounter) addAny(v any, depth int) {
	switch v := v.(type) {
	case nil, bool, float64, int:
		c.size++
	case string:
		c.size += len(v) + len(`""`)
	case []any:
		for i := 0; i < len(v) && !c.isDone(depth); i++ {
			c.size += len(",")
			c.addAny(v[i], depth+1)
		}
	case map[string]any:
		for name, member := range v {
			if c.isDone(depth) {
				return
			}
			c.size += len(name) + len(`"":,`)
			c.addAny(member, depth+1)
		}
	default:
		c.add(reflect.ValueOf(v), layoutOf(reflect.TypeOf(v)), depth)
	}
}

func (c *sizeCounter) add(v reflect.Value, l *layout, depth int) {
	switch kind := v.Kind(); {
	case c.isDone(depth):
	case l.isRaw:
		c.size += canonicaljson.Size(v.Bytes())
	case l.isOpaque: // as the key of a map it may be empty
	case l.isText:
		c.size += v.Len() // without quotes, which a json.Number lacks
	case l.isUntyped:
		c.addAny(v.Interface(), depth+1)
	case kind == reflect.Pointer && !v.IsNil():
		c.add(v.Elem(), l.element, depth+1)
	case kind == reflect.Struct:
		for _, f := range l.fields {
			field, err := v.FieldByIndexErr(f.index) // fails behind a nil pointer
			if err == nil && (!f.omitsEmpty || !isEmpty(field)) {
				c.size += f.nameBytes
				c.add(field, f.layout, depth+1)
			}
		}
	case kind == reflect.Slice, kind == reflect.Array:
		for i := 0; i < v.Len() && !c.isDone(depth); i++ {
			c.size += len(",")
			c.add(v.Index(i), l.element, depth+1)
		}
	case kind == reflect.Map && v.Len() > 0:
		c.addMembers(v, l, depth)
	default:
		c.size++
	}
}

func (c *sizeCounter) addMembers(v reflect.Value, l *layout, depth int) {
	key, member := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
	for members := v.MapRange(); members.Next() && !c.isDone(depth); {
		key.SetIterKey(members)
		member.SetIterValue(members)
		c.size += len(`"":,`)
		c.add(key, l.key, depth+1)
		c.add(member, l.element, depth+1)
	}
}

// isEmpty reports whether the tag omitempty or omitzero could leave out a field.
func isEmpty(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}

// layout is what MinSize needs to know of a type.
type layout struct {
	isRaw     bool // it is json.RawMessage
	isOpaque  bool // a method or protojson encodes it
	isText    bool // it is a string or a []byte
	isUntyped bool // it is an interface or a map[string]any

	key, element *layout
	fields       []countedField
}

var layouts sync.Map // reflect.Type -> *layout

func layoutOf(t reflect.Type) *layout {
	known, ok := layouts.Load(t)
	if !ok {
		known = newLayout(t, make(map[reflect.Type]*layout))
		layouts.Store(t, known)
	}
	return known.(*layout) //nolint:errcheck // the map has no other values
}

// newLayout computes the result of layoutOf, without the cache. seen ends the recursion in recursive types.
func newLayout(t reflect.Type, seen map[reflect.Type]*layout) *layout {
	if l := seen[t]; l != nil {
		return l
	}
	l := &layout{
		isRaw:     t == reflect.TypeFor[json.RawMessage](),
		isOpaque:  MarshalsItself(t) || t.Implements(protoMessage) || t.Kind() == reflect.Interface && t.NumMethod() > 0,
		isText:    t.Kind() == reflect.String || t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8,
		isUntyped: t.Kind() == reflect.Interface || t == reflect.TypeFor[map[string]any](),
	}
	seen[t] = l
	switch t.Kind() {
	case reflect.Map:
		l.key, l.element = newLayout(t.Key(), seen), newLayout(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		l.element = newLayout(t.Elem(), seen)
	case reflect.Struct:
		l.fields = countedFields(t)
		for i, f := range l.fields {
			l.fields[i].layout = newLayout(t.FieldByIndex(f.index).Type, seen)
		}
	}
	return l
}

// countedField is a field of a struct that is certainly encoded, unless it is empty.
type countedField struct {
	index      []int
	layout     *layout
	nameBytes  int // with the quotes, the colon and the comma
	omitsEmpty bool
}

// countedFields leaves out fields that have the same name as another one, since either may hide the other. It also
// leaves out those that a method IsZero can omit, and those with options that only newer versions of Go know.
func countedFields(t reflect.Type) (fields []countedField) {
	named := make(map[string][]reflect.StructField)
	collectFields(named, t, nil, nil)
	for name, same := range named {
		field := same[0]
		options := strings.Split(field.Tag.Get("json"), ",")[1:]
		decidesItself := field.Type.Implements(zeroer) || reflect.PointerTo(field.Type).Implements(zeroer)
		isUncertain := func(option string) bool { return option != "omitempty" && (option != "omitzero" || decidesItself) }
		if len(same) == 1 && field.IsExported() && !slices.ContainsFunc(options, isUncertain) {
			nameBytes := min(len(name), len(field.Name)) + len(`"":,`) // encoding/json ignores an invalid name in a tag
			fields = append(fields, countedField{index: field.Index, nameBytes: nameBytes, omitsEmpty: len(options) > 0})
		}
	}
	return fields
}

var zeroer = reflect.TypeFor[interface{ IsZero() bool }]()

// collectFields adds the encoded fields of a struct by their names in JSON, including those of embedded structs. index and
// outer lead to t.
func collectFields(named map[string][]reflect.StructField, t reflect.Type, index []int, outer []reflect.Type) {
	if slices.Contains(outer, t) {
		return
	}
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		field.Index = slices.Concat(index, field.Index)
		inner := field.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		switch {
		case !isEncoded(field):
		case field.Anonymous && name == "" && inner.Kind() == reflect.Struct:
			collectFields(named, inner, field.Index, append(slices.Clip(outer), t))
		default:
			name = cmp.Or(name, field.Name)
			named[name] = append(named[name], field)
		}
	}
}
