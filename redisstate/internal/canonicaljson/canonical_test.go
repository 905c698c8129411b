package canonicaljson

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestCanonical_gives_equal_values_one_form(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		` null `:                    `null`,
		"[ 1 ,\t2,\r\n3 ]":          `[1,2,3]`,
		`{"b":1,"a":2}`:             `{"a":2,"b":1}`,
		`{"a":1,"b":2}`:             `{"a":1,"b":2}`,
		`{"":1,"a":{"d":1,"c":[]}}`: `{"":1,"a":{"c":[],"d":1}}`,
		`{"b":{"y":1,"x":2},"a":[{"q":1,"p":2}]}`:      `{"a":[{"p":2,"q":1}],"b":{"x":2,"y":1}}`,
		`"\u0061\/\u003c\u2028"`:                       "\"a/<\u2028\"",
		`"\u00E9\uD83D\uDE00"`:                         `"é😀"`,
		`"\b\f\n\r\t\"\\\u0000\u001F"`:                 `"\b\f\n\r\t\"\\\u0000\u001f"`,
		`"\u0008\u000c\u000A\u000d\u0009\u0022\u005C"`: `"\b\f\n\r\t\"\\"`,
		`"\uD800"`:                               `"\ud800"`,
		`"\uD800\u0041"`:                         `"\ud800A"`,
		`"\uDC00\uD800\uDC00"`:                   "\"\\udc00\U00010000\"",
		`[1.0,1e5,1E+5,-0,12345678901234567890]`: `[1.0,1e5,1E+5,-0,12345678901234567890]`,
		`{"\u0062":1,"a":2}`:                     `{"a":2,"b":1}`,
		"{\"\\n\":1,\"\\t\":2,\"!\":3}":          "{\"\\t\":2,\"\\n\":1,\"!\":3}", // sorted by the decoded names
		`{"é":1,"z":2,"\ud800":3}`:               `{"z":2,"é":1,"\ud800":3}`,
	} {
		got, err := Of([]byte(in))
		if err != nil || string(got) != want {
			t.Errorf("%s: got %s, %v; want %s", in, got, err, want)
		}
		if again, err := Of(got); err != nil || !bytes.Equal(again, got) {
			t.Errorf("%s: got %s, %v the second time; want %s", in, again, err, got)
		}
	}
}

func TestCanonical_sorts_large_objects(t *testing.T) {
	t.Parallel()
	names := make(map[string]int)
	for i := range 500 {
		names[strings.Repeat("k", i%7)+string(rune('a'+i%26))+strings.Repeat("z", i/26)] = i
	}
	want, err := json.Marshal(names) // encoding/json sorts map keys
	if err != nil {
		t.Fatal(err)
	}
	members := make([]string, 0, len(names))
	for name, i := range names {
		text, _ := json.Marshal(map[string]int{name: i})
		members = append(members, strings.Trim(string(text), "{}"))
	}
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	got, err := Of([]byte("{" + strings.Join(members, ",") + "}"))
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("got %s, %v; want %s", got, err, want)
	}
}

// anyJSON generates values of the types that encoding/json decodes into any.
func anyJSON(depth int) *rapid.Generator[any] {
	scalars := []*rapid.Generator[any]{
		rapid.Just[any](nil), rapid.Bool().AsAny(), rapid.String().AsAny(), rapid.Float64().AsAny(),
	}
	if depth == 0 {
		return rapid.OneOf(scalars...)
	}
	inner := anyJSON(depth - 1)
	return rapid.OneOf(append(scalars, rapid.SliceOfN(inner, 0, 4).AsAny(), rapid.MapOfN(rapid.String(), inner, 0, 20).AsAny())...)
}

func TestCanonical_keeps_the_meaning(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		v := anyJSON(3).Draw(t, "value")
		plain, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		var indented bytes.Buffer
		if err := json.Indent(&indented, plain, "\t", "  "); err != nil {
			t.Fatal(err)
		}
		a, errA := OfMarshaled(plain)
		b, errB := Of(indented.Bytes())
		if errA != nil || errB != nil || !bytes.Equal(a, b) {
			t.Fatalf("got %s, %v and %s, %v; want equal texts", a, errA, b, errB)
		}
		var before, after any
		if err := json.Unmarshal(plain, &before); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(a, &after); err != nil || !reflect.DeepEqual(before, after) {
			t.Fatalf("%s: got %v, %v; want %v", a, after, err, before)
		}
	})
}

func FuzzCanonical(f *testing.F) {
	for _, text := range []string{
		`{"b":[1,{"y":null,"x":true}],"a":"\ud83d\ude00\u00e9\n"}`, `"\ud800\udc00"`, `[[[]]]`, ` 1 `, `{"a":1,"a":2}`, `{"\ud800":1,"\udfff":2}`,
		"\"\xff\"", `{`, ``,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got, err := Of(text)
		if err != nil {
			return
		}
		if !json.Valid(got) {
			t.Fatalf("%q: got %q, which is not JSON", text, got)
		}
		if again, err := Of(got); err != nil || !bytes.Equal(got, again) {
			t.Fatalf("%q: got %q, %v the second time", got, again, err)
		}
		var before, after any
		errBefore := json.Unmarshal(text, &before)
		errAfter := json.Unmarshal(got, &after)
		if (errBefore == nil) != (errAfter == nil) || !reflect.DeepEqual(before, after) {
			t.Fatalf("%q: got %v, %v; want %v, %v", text, after, errAfter, before, errBefore)
		}
	})
}

func TestCanonical_sorts_large_and_small_objects_inside_each_other(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var document func(depth int) string
	document = func(depth int) string {
		if depth == 0 || random.IntN(5) == 0 {
			return `"` + strings.Repeat("x", random.IntN(maxSortedInPlace*2/3)) + `"`
		}
		if random.IntN(4) == 0 {
			return "[" + document(depth-1) + "," + document(depth-1) + "]"
		}
		var members []string
		for _, name := range random.Perm(random.IntN(5)) {
			members = append(members, `"`+strings.Repeat("a", name)+`":`+document(depth-1))
		}
		return "{" + strings.Join(members, ",") + "}"
	}
	for range 200 {
		text := []byte(document(4))
		var value any
		if err := json.Unmarshal(text, &value); err != nil {
			t.Fatal(err)
		}
		want, _ := json.Marshal(value) // it sorts the keys of maps
		if got, err := Of(text); !bytes.Equal(got, want) {
			t.Fatalf("got %s, %v; want %s", got, err, want)
		}
	}
}

func TestCanonicalForm_needs_valid_UTF8(t *testing.T) {
	t.Parallel()
	for name, of := range map[string]func([]byte) ([]byte, error){"Of": Of, "OfMarshaled": OfMarshaled} {
		if got, err := of([]byte("\"caf\xe9\"")); !errors.Is(err, errNotUTF8) {
			t.Errorf("%s: got %q, %v; want %v", name, got, err, errNotUTF8)
		}
	}
}
