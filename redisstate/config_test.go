package redisstate

import (
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"
)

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
	_, err := NewConfig("a", "", leakyValue{canary})
	check := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) || strings.Contains(err.Error(), canary) {
			t.Errorf("%s: got %v; want %v without the value", what, err, want)
		}
	}
	check("marshal", err, ErrInvalidValue)
	config, err := NewConfig("a", "", map[string]any{"n": canary, "list": []any{1, canary}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = Decode[leakyValue](config)
	check("unmarshal", err, ErrCorrupt)
	check("unmarshal into the caller's", config.Unmarshal(new(leakyValue)), ErrCorrupt)
	check("unmarshal into nothing", config.Unmarshal(nil), ErrInvalidValue)
	check("unmarshal into a nil pointer", config.Unmarshal((*doc)(nil)), ErrInvalidValue)
	check("unmarshal into a value", config.Unmarshal(doc{}), ErrInvalidValue)
	_, err = Decode[struct{ N int }](config)
	check("wrong type of field", err, ErrCorrupt)
	var cause *json.UnmarshalTypeError
	if !errors.As(err, &cause) || !strings.Contains(err.Error(), "because of field N (int)") {
		t.Errorf("got %v; want it to wrap the cause and name the field N", err)
	}
	_, err = Decode[struct{ List []time.Time }](config)
	check("custom field", err, ErrCorrupt)
	_, err = Decode[[]int](config)
	check("wrong type", err, ErrCorrupt)
	if _, err := Decode[doc](Config{}); !errors.Is(err, ErrNotFound) {
		t.Errorf("zero Config: got %v; want ErrNotFound", err)
	}
	check("unmarshal the zero Config", Config{}.Unmarshal(new(doc)), ErrNotFound)
	_, err = NewConfig("a", "", math.Inf(1))
	check("infinite", err, ErrInvalidValue)
	_, err = NewConfig("a", "", canary+"\xff")
	check("a text that is not UTF-8", err, ErrInvalidValue)
}

type shape interface{ Area() int }

type square struct{ Side int }

func (s square) Area() int { return s.Side * s.Side }

// money has methods that encoding/json uses for writing only.
type money struct{ cents int }

func (m money) MarshalText() ([]byte, error) { return []byte(strconv.Itoa(m.cents)), nil }

// A value that could be saved but not read is refused, and the message names the field.
func TestValues_are_read_as_the_type_that_was_saved_or_refused(t *testing.T) {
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
}

func TestConfig_JSON_returns_a_copy_with_every_digit(t *testing.T) {
	t.Parallel()
	config, err := NewConfig("a", "wf", json.RawMessage(` [1, 2] `))
	if err != nil {
		t.Fatal(err)
	}
	if digits, err := NewConfig("a", "", json.RawMessage(`{"n":9007199254740993}`)); err != nil {
		t.Error(err)
	} else if got, err := Decode[map[string]any](digits); err != nil || (*got)["n"] != json.Number("9007199254740993") {
		t.Errorf("got %v, %v; want every digit", got, err)
	}
	config.JSON()[1] = '9'
	if got := string(config.JSON()); got != "[1,2]" || config.Size() != 5 {
		t.Fatalf("got %s of size %d; want [1,2] of size 5", got, config.Size())
	}
	if (Config{}).JSON() != nil || (Config{}).Size() != 0 || !(Config{}).IsZero() || config.IsZero() {
		t.Fatal("the zero Config is not empty")
	}
}

func TestTyped_GetMany_returns_the_configs_that_it_can_decode(t *testing.T) {
	t.Parallel()
	store := newStore(t, newClient(t, newServer(t)), quiet())
	save(t, store, Entry{ID: "a", Value: doc{"a", 1}}, Entry{ID: "b", Value: "no doc"})
	found, err := For[doc](store).GetMany(t.Context(), ID("a"), ID("b"), ID("c"))
	if !errors.Is(err, ErrCorrupt) || len(found) != 1 || found[ID("a")].N != 1 {
		t.Fatalf("got %v, %v; want a, and ErrCorrupt for b", found, err)
	}
}

// Assertions and mocks of the application's tests compare them so.
func TestConfigs_with_the_same_content_are_equal(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, newServer(t)), quiet())
	refs := save(t, s, Entry{ID: "a", Workflow: "w", Value: 1})
	read, err := s.Get(t.Context(), refs[0].Key())
	made, invalid := NewConfig("a", "w", 1)
	if err != nil || invalid != nil || !reflect.DeepEqual(read, made) {
		t.Errorf("got %+v, %v; want %+v, %v", read, err, made, invalid)
	}
}
