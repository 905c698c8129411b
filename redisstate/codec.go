package redisstate

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/redisstate/internal/canonicaljson"
	"github.com/compozy/temporal-redis/redisstate/internal/jsonvalue"
)

// Codec turns values into JSON and back. It must be safe for concurrent use and must marshal to
// valid JSON. The store canonicalizes the JSON, so a digest does not depend on the Codec.
type Codec interface {
	// Marshal returns the JSON of a value.
	Marshal(v any) ([]byte, error)
	// Unmarshal decodes JSON into v. It must neither modify nor retain data, which all readers of
	// the content share.
	Unmarshal(data []byte, v any) error
}

// stdCodec is encoding/json with two exceptions: a number decoded into an interface becomes a
// json.Number if a float64 would lose precision, and protobuf messages that encoding/json cannot
// round-trip are encoded with protojson.
type stdCodec struct{}

func (stdCodec) Marshal(v any) ([]byte, error)      { return jsonvalue.Marshal(v) }
func (stdCodec) Unmarshal(data []byte, v any) error { return jsonvalue.Unmarshal(data, v) }

// noLimit is the limit of a value that is not saved.
const noLimit = math.MaxInt

// encodeValue returns the canonical JSON of a value; a []byte or json.RawMessage must already be JSON. It rejects a value
// of over limit bytes as early as it can, since encoding takes many times a value's memory.
func encodeValue(codec Codec, v any, limit int) ([]byte, error) {
	switch text := v.(type) {
	case nil:
		return nil, fmt.Errorf("%w: it is nil; give it a value", ErrInvalidValue)
	case json.RawMessage:
		return canonical(canonicaljson.Of, text, limit)
	case []byte:
		out, err := canonical(canonicaljson.Of, text, limit)
		if errors.Is(err, ErrInvalidValue) {
			return nil, fmt.Errorf("%w; a []byte must already be JSON, so save other bytes as a *[]byte", err)
		}
		return out, err
	}

	of := canonicaljson.Of
	if _, trusted := codec.(stdCodec); trusted {
		of = canonicaljson.OfMarshaled
		if jsonvalue.MinSize(v, limit) > limit {
			return nil, tooLarge(fmt.Sprint("over ", limit), limit)
		}
	}
	text, err := marshal(codec, v)
	if err != nil {
		return nil, err
	}
	out, err := canonical(of, text, limit)
	if err != nil {
		return nil, err
	}
	return out, checkReadable(codec, v, text)
}

// canonical calls a function of package canonicaljson if its result fits into limit, and wraps its error in ErrInvalidValue.
func canonical(of func(text []byte) ([]byte, error), text []byte, limit int) ([]byte, error) {
	if len(text) > limit { // the canonical form is never longer
		if err := checkSize(canonicaljson.Size(text), limit); err != nil {
			return nil, err
		}
	}
	out, err := of(text)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidValue, err)
	}
	return out, nil
}

func checkSize(size, limit int) error {
	if size > limit {
		return tooLarge(strconv.Itoa(size), limit)
	}
	return nil
}

func tooLarge(size string, limit int) error {
	return fmt.Errorf("%w: %s bytes; split it, or raise Options.MaxConfigBytes (%d)%s", ErrTooLarge, size, limit, envelope.WhereOptionsAre)
}

// marshal returns the JSON of a value. It fails if part of the value would be lost.
func marshal(codec Codec, v any) ([]byte, error) {
	text, err := codec.Marshal(v)
	if err != nil {
		reason := cmp.Or(jsonvalue.Rejected(v, err), fmt.Sprintf("%T cannot be marshaled to JSON", v))
		return nil, codecError(reason, err)
	}
	if lost := jsonvalue.Lost(v, text); lost != "" {
		return nil, fmt.Errorf("%w: %s", ErrInvalidValue, lost)
	}
	return text, nil
}

// checkReadable rejects a value whose JSON does not decode into the value's own type, such as one
// with a field of an interface type. It attempts to decode only for types that may have this
// problem.
func checkReadable(codec Codec, v any, text []byte) error {
	t := withoutPointers(reflect.TypeOf(v))
	if jsonvalue.ReadsBack(t) {
		return nil
	}
	cause := codec.Unmarshal(text, reflect.New(t).Interface())
	if cause == nil {
		return nil
	}
	place := cmp.Or(faultyField(t, cause), fmt.Sprintf("the value (%v)", t))
	return codecError(place+" could not be read back from its JSON; "+
		"give it a concrete type or an UnmarshalJSON method, or save it as json.RawMessage", cause)
}

// decode decodes a value from encodeValue into v, a pointer.
func decode(op operation, codec Codec, text []byte, v any) error {
	if err := unmarshal(codec, text, v); err != nil {
		return op.fail(fmt.Errorf("%w; read it as the type that was saved, or as json.RawMessage; "+
			"save a type with its own JSON methods as a pointer", err))
	}
	if hasOtherBytes(v, text) {
		const detail = "wrong Go type: only a JSON string of base64 decodes into []byte; read it as json.RawMessage"
		return op.fail(&reworded{text: detail, causes: []error{ErrCorrupt}})
	}
	return nil
}

// hasOtherBytes reports whether v points to a []byte that was filled from the elements of an array. Such a result is
// wrong: a []byte is saved as the JSON text that it holds, but most codecs read the text [1,2] back as the two bytes 1
// and 2.
func hasOtherBytes(v any, text []byte) bool {
	if !bytes.HasPrefix(text, []byte("[")) || withoutPointers(reflect.TypeOf(v)) != reflect.TypeFor[[]byte]() {
		return false
	}
	decoded := reflect.ValueOf(v)
	for decoded.Kind() == reflect.Pointer {
		decoded = decoded.Elem()
	}
	return !decoded.IsValid() || !bytes.Equal(decoded.Bytes(), text)
}

// unmarshal decodes JSON into v, a pointer. The error names the field that does not fit, but never contains a value.
func unmarshal(codec Codec, text []byte, v any) error {
	cause := codec.Unmarshal(text, v)
	if cause == nil {
		return nil
	}
	detail := "wrong Go type: the stored value does not decode into " + strings.TrimPrefix(fmt.Sprintf("%T", v), "*")
	if field := faultyField(reflect.TypeOf(v), cause); field != "" {
		detail += ", because of " + field
	}
	// Programs test for ErrCorrupt, but its text would mislead: the stored bytes are intact.
	return &reworded{text: detail, causes: []error{ErrCorrupt, cause}}
}

// faultyField returns the struct field that cause refers to, and the type expected there. It omits
// the rest of the path, which may contain map keys, which must not appear in errors.
func faultyField(t reflect.Type, cause error) string {
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](cause)
	if !ok || wrong.Type == nil || wrong.Field == "" || withoutPointers(t).Kind() != reflect.Struct {
		return ""
	}
	name, _, inside := strings.Cut(wrong.Field, ".")
	field := declaredName(withoutPointers(t), name)
	if field == "" {
		return ""
	}
	if inside {
		return fmt.Sprintf("a part of field %s (%v)", field, wrong.Type)
	}
	return fmt.Sprintf("field %s (%v)", field, wrong.Type)
}

// declaredName returns the JSON name of a struct's field as the type spells it, or "" if there is no such field. The path
// in an error comes from the JSON text, so it can start with a map key even in a struct.
func declaredName(t reflect.Type, name string) (declared string) {
	for _, field := range reflect.VisibleFields(t) {
		tag, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if own := cmp.Or(tag, field.Name); declared != name && strings.EqualFold(own, name) {
			declared = own
		}
	}
	return declared
}

func withoutPointers(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// codecError returns an error that wraps ErrInvalidValue and cause, without the text of cause, which may contain values.
func codecError(detail string, cause error) error {
	return &reworded{text: ErrInvalidValue.Error() + ": " + detail, causes: []error{ErrInvalidValue, cause}}
}

// reworded is an error whose text replaces the texts of its causes. errors.Is and errors.As still find them.
type reworded struct {
	text   string
	causes []error
}

func (e *reworded) Error() string   { return e.text }
func (e *reworded) Unwrap() []error { return e.causes }
