package redisstate

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
)

// SessionValue is a value that was read from a session. The zero value holds nothing.
type SessionValue struct {
	json  []byte
	codec Codec
}

// JSON returns a copy of the value's JSON; nil for the zero SessionValue.
func (v SessionValue) JSON() json.RawMessage { return slices.Clone(v.json) }

// DecodeSession decodes v into a new T. Errors: [ErrCorrupt] if the value does not fit T; [ErrNotFound]
// for the zero [SessionValue], and for one that was saved from a nil pointer if a T cannot be nil.
// The error messages contain no values.
func DecodeSession[T any](v SessionValue) (T, error) {
	var into, none T
	if v.json == nil {
		return none, opSessionGet.missing("")
	}
	if err := decode(opSessionGet, v.codec, v.json, &into); err != nil {
		return none, err
	}
	if !isNull(v.json) {
		return into, nil
	}

	// The stored value is null. If T cannot be nil, decoding has produced a zero value that nobody saved. Detect that
	// by checking whether the result encodes as null again.
	again, err := v.codec.Marshal(&into)
	if err != nil || !isNull(again) {
		text := fmt.Sprintf("the stored value is nil, which %v cannot hold; read it as a pointer", reflect.TypeFor[T]())
		return none, opSessionGet.fail(&reworded{text: text, causes: []error{ErrNotFound}})
	}
	return into, nil
}

func isNull(text []byte) bool { return string(bytes.TrimSpace(text)) == "null" }

// SessionGet reads one value and decodes it. It returns the errors of [Session.Get] and
// [DecodeSession].
func SessionGet[T any](ctx context.Context, s *Session, name string) (T, error) {
	v, err := s.Get(ctx, name)
	if err != nil {
		var none T
		return none, err
	}
	return DecodeSession[T](v)
}
