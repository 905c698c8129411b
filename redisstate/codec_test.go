package redisstate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// countingCodec keeps numbers as json.Number and counts its calls.
type countingCodec struct{ marshals, unmarshals atomic.Int64 }

func (c *countingCodec) Marshal(v any) ([]byte, error) {
	c.marshals.Add(1)
	return json.Marshal(v)
}

func (c *countingCodec) Unmarshal(data []byte, v any) error {
	c.unmarshals.Add(1)
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d.Decode(v)
}

// Stores use Options.Codec for all values. It does not change digests.
func TestCodec_encodes_and_decodes_every_value(t *testing.T) {
	t.Parallel()
	type values = map[string]any
	client := newClient(t, newServer(t))
	for name, use := range map[string]func(ctx context.Context, o Options) (values, error){
		"Typed": func(ctx context.Context, o Options) (values, error) {
			typed := For[values](newStore(t, client, o))
			ref, err := typed.Set(ctx, "", "typed", &values{"n": 1})
			if err != nil {
				return nil, err
			}
			plain, err := newStore(t, client, quiet()).Set(ctx, Entry{ID: "plain", Value: values{"n": 1}})
			if err != nil || plain[0].Digest != ref.Digest {
				t.Errorf("got %v; want the digest of %v, %v from encoding/json", ref, plain, err)
			}
			v, _, err := typed.Get(ctx, ref.Key())
			return *v, err
		},
		"Config.Unmarshal": func(ctx context.Context, o Options) (v values, err error) {
			store := newStore(t, client, o)
			if _, err := store.Set(ctx, Entry{ID: "own", Value: values{"n": 1}}); err != nil {
				return nil, err
			}
			config, err := store.Get(ctx, ID("own"))
			if err != nil {
				return nil, err
			}
			err = config.Unmarshal(&v)
			return v, err
		},
		"Session": func(ctx context.Context, o Options) (values, error) {
			session := openSession(t, newSessions(t, client, o), "run")
			if err := session.Set(ctx, "v", values{"n": 1}); err != nil {
				return nil, err
			}
			return SessionGet[values](ctx, session, "v")
		},
		"Cache": func(ctx context.Context, o Options) (values, error) {
			load := func(context.Context, string) (values, error) { return values{"n": json.Number("1")}, nil }
			cache, err := NewCache(client, CacheOptions[values]{Kind: "k", Load: load}, o)
			if err != nil {
				return nil, err
			}
			defer func() { _ = cache.Close() }()
			cache.engine.Wait = time.Minute // a busy machine is not an outage

			if _, err := cache.Get(ctx, "a"); err != nil { // loads it
				return nil, err
			}
			return cache.Get(ctx, "a") // reads it from Redis
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var codec countingCodec
			o := quiet()
			o.Codec = &codec
			o.NearCacheBytes = noNearCache
			got, err := use(t.Context(), o)
			if err != nil || got["n"] != json.Number("1") {
				t.Errorf("got %#v, %v; want n as json.Number", got, err)
			}
			if codec.marshals.Load() == 0 || codec.unmarshals.Load() == 0 {
				t.Errorf("got %d calls of Marshal and %d of Unmarshal; want some", codec.marshals.Load(), codec.unmarshals.Load())
			}
		})
	}
}

// leakyValue returns its content in errors.
type leakyValue struct{ Secret string }

func (p leakyValue) MarshalJSON() ([]byte, error) {
	return nil, errors.New("cannot marshal " + p.Secret)
}

func (p *leakyValue) UnmarshalJSON(text []byte) error {
	return errors.New("cannot unmarshal " + string(text))
}

func TestCodec_errors_contain_the_cause_but_no_values(t *testing.T) {
	t.Parallel()
	const canary = "C4n4ry"
	config, err := NewConfig("a", "", map[string]any{"n": canary, "list": []any{1, canary}})
	must(t, err)
	wrongField := errorOf(Decode[struct{ N int }](config))

	for name, test := range map[string]struct{ got, want error }{
		"marshal":                      {errorOf(NewConfig("a", "", leakyValue{canary})), ErrInvalidValue},
		"infinite":                     {errorOf(NewConfig("a", "", math.Inf(1))), ErrInvalidValue},
		"a text that is not UTF-8":     {errorOf(NewConfig("a", "", canary+"\xff")), ErrInvalidValue},
		"below a map's key":            {errorOf(NewConfig("a", "", map[string]any{canary: math.NaN()})), ErrInvalidValue},
		"a map's key":                  {errorOf(NewConfig("a", "", map[doc]int{{Name: canary}: 1})), ErrInvalidValue},
		"decode":                       {errorOf(Decode[leakyValue](config)), ErrCorrupt},
		"wrong type":                   {errorOf(Decode[[]int](config)), ErrCorrupt},
		"wrong type of field":          {wrongField, ErrCorrupt},
		"custom field":                 {errorOf(Decode[struct{ List []time.Time }](config)), ErrCorrupt},
		"decode the zero Config":       {errorOf(Decode[doc](Config{})), ErrNotFound},
		"unmarshal":                    {config.Unmarshal(new(leakyValue)), ErrCorrupt},
		"unmarshal into nothing":       {config.Unmarshal(nil), ErrInvalidValue},
		"unmarshal into a nil pointer": {config.Unmarshal((*doc)(nil)), ErrInvalidValue},
		"unmarshal into a value":       {config.Unmarshal(doc{}), ErrInvalidValue},
		"unmarshal the zero Config":    {Config{}.Unmarshal(new(doc)), ErrNotFound},
	} {
		if !errors.Is(test.got, test.want) || strings.Contains(test.got.Error(), canary) {
			t.Errorf("%s: got %v; want %v without the value", name, test.got, test.want)
		}
	}

	_, hasCause := errors.AsType[*json.UnmarshalTypeError](wrongField)
	if !hasCause || !strings.Contains(wrongField.Error(), "because of field N (int)") {
		t.Errorf("got %v; want it to wrap the cause and name the field N", wrongField)
	}
}

type shape interface{ Area() int }

type square struct{ Side int }

func (s square) Area() int { return s.Side * s.Side }

// money has methods that encoding/json uses for writing only.
type money struct{ cents int }

func (m money) MarshalText() ([]byte, error) { return []byte(strconv.Itoa(m.cents)), nil }

// A value that could be saved but not read is rejected, and the message names the field.
func TestValues_are_read_as_the_type_that_was_saved_or_rejected(t *testing.T) {
	t.Parallel()
	type drawing struct {
		Name   string           `json:"name"`
		Shapes []shape          `json:"shapes"`
		Prices map[string]money `json:"prices"`
		Last   error            `json:"last"`
		Detail any
	}
	for name, test := range map[string]struct {
		value any
		want  string // in the error; empty means that it can be read
	}{
		"interfaces without a value":  {value: drawing{Name: "a"}},
		"an interface":                {drawing{Shapes: []shape{square{1}}}, "field shapes (redisstate.shape) could not be read back"},
		"an error":                    {&drawing{Last: errors.New("away")}, "last (errors.errorString)"},
		"a type that is only written": {drawing{Prices: map[string]money{"a": {1}}}, "field prices (redisstate.money)"},
		"a value of any type":         {value: drawing{Detail: map[string]any{"a": 1.5}}},
	} {
		config, err := NewConfig("a", "", test.value)
		if test.want != "" {
			if !errors.Is(err, ErrInvalidValue) || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%s: got %v; want ErrInvalidValue with %q", name, err, test.want)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: got %v", name, err)
			continue
		}
		back := reflect.New(reflect.TypeOf(test.value))
		if err := config.Unmarshal(back.Interface()); err != nil {
			t.Errorf("%s: got %v from %s", name, err, config.JSON())
		}
		if again, err := NewConfig("a", "", back.Elem().Interface()); err != nil || again.Ref != config.Ref {
			t.Errorf("%s: got %s, %v; want %s", name, again.JSON(), err, config.JSON())
		}
	}
}

// Some codecs put map keys into the path of a field, for example encoding/json/v2. Map keys may be
// secret.
func TestFaultyField_names_fields_but_no_map_keys(t *testing.T) {
	t.Parallel()
	type task struct{ Steps map[string]int }
	wrong := &json.UnmarshalTypeError{Type: reflect.TypeFor[int](), Field: "Steps.C4n4ry"}
	if got := faultyField(reflect.TypeFor[**task](), wrong); got != "a part of field Steps (int)" {
		t.Errorf("in a struct: got %q; want the field", got)
	}
	if got := faultyField(reflect.TypeFor[map[string]task](), wrong); got != "" {
		t.Errorf("in a map: got %q; want nothing", got)
	}
	wrong.Field = "C4n4ry"
	if got := faultyField(reflect.TypeFor[task](), wrong); got != "" {
		t.Errorf("in a struct that unmarshals itself as a map: got %q; want nothing", got)
	}
}

// leakyOnRead can be cached, but not read again.
type leakyOnRead string

func (*leakyOnRead) UnmarshalJSON(text []byte) error { return errors.New(string(text)) }

func TestCache_logs_no_value_that_fails_to_decode(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	o := quiet()
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	load := func(context.Context, string) (leakyOnRead, error) { return "C4n4ry", nil }
	cache, err := NewCache(newClient(t, newServer(t)), CacheOptions[leakyOnRead]{Kind: "k", Load: load}, o)
	must(t, err)
	cache.engine.Wait = time.Minute // a busy machine is not an outage
	must(t, errors.Join(errorOf(cache.Get(t.Context(), "a")), errorOf(cache.Get(t.Context(), "a")), cache.Close()))
	if got := log.String(); !strings.Contains(got, "leakyOnRead") || strings.Contains(got, "C4n4ry") {
		t.Errorf("got the log %q; want the type, and no value", got)
	}
}

func TestBytes_are_read_only_from_base64(t *testing.T) {
	t.Parallel()
	session := openSession(t, newSessions(t, newClient(t, newServer(t)), quiet()), "run")
	for _, text := range []string{`[1,2]`, `[]`, `{"a":1}`, `7`, `"a text"`} {
		must(t, session.SetMany(t.Context(), map[string]any{"json": []byte(text), "binary": new([]byte(text))}))
		wantError(t, text, errorOf(SessionGet[[]byte](t.Context(), session, "json")), ErrCorrupt, "json.RawMessage")
		if got, err := SessionGet[json.RawMessage](t.Context(), session, "json"); string(got) != text {
			t.Errorf("as json.RawMessage: got %s, %v; want %s", got, err, text)
		}
		if got, err := SessionGet[[]byte](t.Context(), session, "binary"); string(got) != text {
			t.Errorf("from a pointer: got %s, %v; want %s", got, err, text)
		}
	}
}

func TestValues_may_be_nested_as_deeply_as_they_can_be_read(t *testing.T) {
	t.Parallel()
	array := func(levels int) json.RawMessage {
		return []byte(strings.Repeat("[", levels) + strings.Repeat("]", levels))
	}
	for name, nested := range map[string]func(levels int) any{
		"JSON":             func(levels int) any { return array(levels) },
		"JSON in a struct": func(levels int) any { return struct{ In json.RawMessage }{array(levels - 1)} },
		"maps": func(levels int) any {
			value := map[string]any{}
			for range levels - 1 {
				value = map[string]any{"a": value}
			}
			return value
		},
	} {
		config, err := NewConfig("a", "", nested(10_000))
		must(t, errors.Join(err, config.Unmarshal(new(any))))
		for _, levels := range []int{10_001, 11_000} {
			wantError(t, name, errorOf(NewConfig("a", "", nested(levels))), ErrInvalidValue, "10,000 levels")
		}
	}
}

// verbatimCodec decodes into a []byte by copying the JSON.
type verbatimCodec struct{ stdCodec }

func (verbatimCodec) Unmarshal(data []byte, v any) error {
	if into, ok := v.(*[]byte); ok {
		v = (*json.RawMessage)(into)
	}
	return json.Unmarshal(data, v)
}

func TestBytes_are_read_with_a_codec_that_returns_them_unchanged(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.Codec = verbatimCodec{}
	session := openSession(t, newSessions(t, newClient(t, newServer(t)), o), "run")
	for _, text := range []string{`[1,2]`, `{"a":1}`} {
		must(t, session.Set(t.Context(), "json", []byte(text)))
		if got, err := SessionGet[[]byte](t.Context(), session, "json"); string(got) != text {
			t.Errorf("got %s, %v; want %s", got, err, text)
		}
	}
}

// skippingCodec decodes nothing.
type skippingCodec struct{ stdCodec }

func (skippingCodec) Unmarshal([]byte, any) error { return nil }

func TestBytes_are_not_read_with_a_codec_that_skips_an_array(t *testing.T) {
	t.Parallel()
	wantError(t, "a nil pointer", decode(opGet, skippingCodec{}, []byte(`[1,2]`), new(*[]byte)), ErrCorrupt, "json.RawMessage")
}

func TestSet_rejects_a_large_value_without_encoding_it(t *testing.T) { //nolint:paralleltest // it measures the memory of the process
	const size = 4 << 20
	text, members := []byte("{"), make(map[string]any)
	for i := 0; len(text) < size; i++ {
		text = fmt.Appendf(text, `"\u0041%d":1,`, i)
		members[fmt.Sprint("member", i)] = 1
	}
	text[len(text)-1] = '}'
	type base struct {
		Members map[string]any `json:",omitzero"`
	}
	o := quiet()
	o.MaxConfigBytes = size / 8
	store := newStore(t, newClient(t, newServer(t)), o)
	for name, value := range map[string]any{
		"JSON":              json.RawMessage(text),
		"bytes":             text,
		"a map":             members,
		"a string":          &struct{ Text string }{string(text)},
		"an embedded field": struct{ *base }{&base{Members: members}},
		"JSON in a map":     map[string]json.RawMessage{"a": text},
		"numbers":           make([]float64, size/2),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := store.Set(t.Context(), Entry{ID: "a", Value: value})
		runtime.ReadMemStats(&after)
		wantError(t, name, err, ErrTooLarge, "MaxConfigBytes")
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > size/2 {
			t.Errorf("%s: allocated %d bytes to reject %d", name, allocated, size)
		}
	}
}
