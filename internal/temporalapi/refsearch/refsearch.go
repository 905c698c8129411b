// Package refsearch finds the references to configs in the arguments and results of workflows and activities.
//
// Any struct or map counts as a reference if it has a digest, and a string whose name ends in "id". So the search also
// works for protobuf messages and untyped JSON. A false reference costs only its entry in a record.
//
// It runs for each argument and result. So it examines each type once, and skips the parts that cannot have a reference.
package refsearch

import (
	"encoding/json"
	"reflect"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/redisstate"
)

const (
	// maxDepth ends the search in a value that has a cycle.
	maxDepth = 200
	// maxPairs bounds the combinations of an id and a digest in one struct or map. More are a table of something else.
	maxPairs = 16
)

// In returns the references in values that a data converter has decoded, or is going to encode. It also finds those in
// the JSON of Temporal's payloads.
func In(values ...any) []redisstate.Ref {
	var s search
	for _, value := range values {
		s.top(value)
	}
	return s.refs
}

type search struct {
	refs      []redisstate.Ref
	isTooDeep bool
}

func (s *search) top(value any) {
	defer func() { _ = recover() }() // a MarshalJSON of the program's has panicked, which the SDK reports
	s.isTooDeep = false
	s.value(reflect.ValueOf(value), 0)
}

func (s *search) value(v reflect.Value, depth int) {
	s.isTooDeep = s.isTooDeep || depth > maxDepth
	if !v.IsValid() || s.isTooDeep {
		return
	}
	p := planOf(v.Type())
	switch kind := v.Kind(); {
	case !p.mayHaveRefs:
	case kind == reflect.Pointer || kind == reflect.Interface:
		s.value(v.Elem(), depth+1)
	case p.isEncoded && s.encoded(v):
	case kind == reflect.Struct:
		var found candidates
		for _, f := range p.fields {
			s.member(&found, f.name, v.Field(f.index), depth)
		}
		s.pair(found)
	case kind == reflect.Map:
		var found candidates
		key, element := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		for entries := v.MapRange(); v.CanInterface() && entries.Next(); {
			key.SetIterKey(entries)
			element.SetIterValue(entries)
			s.member(&found, textOf(key), element, depth)
		}
		s.pair(found)
	case kind == reflect.Slice || kind == reflect.Array:
		for i := range v.Len() {
			s.value(v.Index(i), depth+1)
		}
	}
}

// encoded searches the JSON of a value, and reports whether the value has provided its JSON. The fields of such a value
// may be private, or guarded by a mutex.
func (s *search) encoded(v reflect.Value) bool {
	if v.CanAddr() {
		v = v.Addr()
	}
	if !v.CanInterface() {
		return false
	}
	var text []byte
	switch own := v.Interface().(type) {
	case *commonpb.Payload:
		text = own.GetData()
	case interface{ Payload() *commonpb.Payload }:
		text = own.Payload().GetData()
	case json.Marshaler:
		text, _ = own.MarshalJSON() // the SDK reports an error
	default:
		return false
	}
	s.json(text)
	return true
}

var _ interface{ Payload() *commonpb.Payload } = converter.RawValue{}

// candidates are the strings of one struct or map that may be parts of a reference.
type candidates struct{ ids, digests []string }

func (c *candidates) add(name, text string) {
	if envelope.ValidSum(text) {
		c.digests = append(c.digests, text)
	} else if isNameOfID(name) && keys.Check("id", text) == nil {
		c.ids = append(c.ids, text)
	}
}

func (s *search) member(found *candidates, name string, v reflect.Value, depth int) {
	if text := textOf(v); text != "" {
		found.add(name, text)
	} else {
		s.value(v, depth+1)
	}
}

func (s *search) pair(found candidates) {
	if len(found.ids)*len(found.digests) > maxPairs {
		return
	}
	for _, id := range found.ids {
		for _, digest := range found.digests {
			s.refs = append(s.refs, redisstate.Ref{ID: id, Digest: redisstate.Digest(digest)})
		}
	}
}

// textOf returns the string that v is, holds or points to, or else "".
func textOf(v reflect.Value) string {
	if kind := v.Kind(); kind == reflect.Interface || kind == reflect.Pointer {
		v = v.Elem()
	}
	if v.Kind() != reflect.String {
		return ""
	}
	return v.String()
}
