package exactcopy

import (
	"encoding/json"
	"errors"
	"math/big"
	"net"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // for machines without a time zone database

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
)

// outcome returns the JSON of the patch that a value needs after a round trip, or "differs in" and a field.
func outcome[T any](t *testing.T, original T) string {
	t.Helper()
	var decoded T
	text, err := json.Marshal(original)
	if err := errors.Join(err, json.Unmarshal(text, &decoded)); err != nil {
		t.Fatal(err)
	}
	patch, err := Diff(&original, &decoded)
	if difference, differs := errors.AsType[*DifferenceError](err); differs {
		return "differs in " + difference.Field
	}
	if err := Apply(&decoded, patch); err != nil {
		t.Fatal(err)
	}
	if !Equal(&original, &decoded) {
		t.Errorf("%T: it differs after the patch", original)
	}
	text, _ = json.Marshal(patch)
	return string(text)
}

// decimal loses its trailing zeros and its unit in JSON.
type decimal struct {
	digits, scale int64
	unit          string
}

func (d decimal) value() *big.Rat {
	return new(big.Rat).SetFrac(big.NewInt(d.digits), new(big.Int).Exp(big.NewInt(10), big.NewInt(d.scale), nil))
}
func (d decimal) Equal(other decimal) bool     { return d.value().Cmp(other.value()) == 0 }
func (d decimal) MarshalText() ([]byte, error) { return []byte(d.value().FloatString(1)), nil }

func (d *decimal) UnmarshalText(text []byte) error {
	d.scale = 1
	return json.Unmarshal([]byte(strings.Replace(string(text), ".", "", 1)), &d.digits)
}

// stamp has its time in an unexported field, and loses the other field.
type stamp struct {
	at     time.Time
	author int
}

func (s stamp) MarshalText() ([]byte, error)     { return s.at.MarshalText() }
func (s *stamp) UnmarshalText(text []byte) error { return s.at.UnmarshalText(text) }

type user struct {
	ID      int
	blocked bool
	Secret  json.RawMessage `json:"-"`
}

func (u user) Equal(other user) bool { return u.ID == other.ID }

// account has JSON and a method Equal for an API.
type account struct{ id, balance int }

func (a account) MarshalJSON() ([]byte, error) { return []byte(`{}`), nil }
func (a account) Equal(other account) bool     { return a.id == other.id }

// price ignores its currency.
type price struct{ currency *string }

func (price) MarshalText() ([]byte, error) { return []byte("1.5"), nil }
func (*price) UnmarshalText([]byte) error  { return nil }
func (price) Cmp(price) int                { return 0 }

// ring points to itself once it is decoded.
type ring struct{ self *ring }

func (r *ring) UnmarshalJSON([]byte) error {
	r.self = r
	return nil
}

func TestDiff_finds_each_difference_and_patches_the_ordinary_ones(t *testing.T) {
	t.Parallel()
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	const same = "null"
	at, cyclic, message := time.Unix(1_800_000_000, 0).In(berlin), new(ring), durationpb.New(time.Second)
	cyclic.self = cyclic
	message.ProtoReflect() // sets an unexported field
	type optional struct {
		List []int       `json:",omitempty"`
		Map  map[int]int `json:",omitempty"`
	}
	type embedsTime struct {
		time.Time
		Name string
	}
	for name, test := range map[string]struct{ got, want string }{
		"a location":             {got: outcome(t, map[int][]*time.Time{7: {nil, &at}}), want: `{"7":{"1":"Europe/Berlin"}}`},
		"a fixed zone":           {got: outcome(t, at.In(time.FixedZone("A B", -60))), want: `"-60 A B"`},
		"a bare offset":          {got: outcome(t, at.In(time.FixedZone("", 60))), want: `"60 "`},
		"UTC":                    {got: outcome(t, at.UTC()), want: same},
		"the Equal of an object": {got: outcome(t, account{balance: 1}), want: "differs in account.balance"},
		"the Cmp of a price":     {got: outcome(t, price{new("EUR")}), want: "differs in price.currency"},
		"an unexported time":     {got: outcome(t, stamp{at: at}), want: `{"0":"Europe/Berlin"}`},
		"empty collections":      {got: outcome(t, optional{List: []int{}, Map: map[int]int{}}), want: `{"0":"empty","1":"empty"}`},
		"NULL":                   {got: outcome(t, json.RawMessage(nil)), want: `"nil"`},
		"jsonb":                  {got: outcome(t, json.RawMessage(`{"a": ["<\", \\u003c:", 1]}`)), want: `"jsonb"`},
		"compact JSON":           {got: outcome(t, json.RawMessage(`["&",1]`)), want: `"compact"`},
		"other JSON":             {got: outcome(t, json.RawMessage(`[ 1 ]`)), want: `"=[ 1 ]"`},
		"a decimal":              {got: outcome(t, []decimal{{digits: 150, scale: 2}}), want: same},
		"a fraction":             {got: outcome(t, big.NewFloat(1.5)), want: same},
		"addresses":              {got: outcome(t, net.IP{10, 0, 0, 1}) + outcome(t, netip.MustParseAddr("10.0.0.1")), want: same + same},
		"a message":              {got: outcome(t, []*durationpb.Duration{message}), want: same},
		"a cycle":                {got: outcome(t, cyclic), want: same},
		"a rounded decimal":      {got: outcome(t, decimal{digits: 155, scale: 2}), want: "differs in decimal.digits"},
		"a decimal's unit":       {got: outcome(t, decimal{digits: 150, scale: 2, unit: "EUR"}), want: "differs in decimal.unit"},
		"a lossy method":         {got: outcome(t, stamp{author: 1}), want: "differs in stamp.author"},
		"a promoted method":      {got: outcome(t, embedsTime{Name: "a"}), want: "differs in embedsTime.Name"},
		"the Equal of a row":     {got: outcome(t, map[string]user{"key": {blocked: true}}), want: "differs in user.blocked"},
		"JSON that is omitted":   {got: outcome(t, user{Secret: []byte("null")}), want: "differs in user.Secret"},
		"an integer in an any":   {got: outcome(t, map[string]any{"a": 1}), want: "differs in map[string]interface {}"},
		"a pointer to nothing":   {got: outcome(t, new([]int)), want: "differs in *[]int"},
		"an offset has seconds":  {got: outcome(t, at.In(time.FixedZone("", 61))), want: "differs in time.Time"},
	} {
		if test.got != test.want {
			t.Errorf("%s: got %s; want %s", name, test.got, test.want)
		}
	}
}

func TestApply_rejects_a_patch_of_another_value(t *testing.T) {
	t.Parallel()
	for _, text := range []string{`"nil"`, `{"9":"nil"}`, `{"-1":"nil"}`, `{"0":"nil"}`, `{"1":{"0":"nil"}}`, `{"2":"No/Where"}`} {
		var patch Patch
		var v struct {
			Pointer *[]int
			List    [][]int
			At      time.Time
		}
		if json.Unmarshal([]byte(text), &patch) != nil || Apply(&v, patch) == nil {
			t.Errorf("%s: got no error", text)
		}
	}
}

func TestTypeHash_changes_with_the_fields_but_not_with_the_name(t *testing.T) {
	t.Parallel()
	type row struct{ A []int }
	type tree struct{ A []tree }
	seen := map[string]any{}
	for _, v := range []any{
		row{}, tree{}, struct{ B []int }{}, struct{ A []int8 }{}, struct{ A [1]int }{}, struct{ A [2]int }{}, struct{ a []int }{},
		struct{ a []row }{}, struct{ A map[int]int }{}, struct{ A map[string]int }{}, struct{ A, B []int }{}, struct{ row }{},
		struct {
			A []int `json:"a"`
		}{},
		[]byte{}, json.RawMessage{}, net.IP{}, time.Time{}, new(durationpb.Duration), new(structpb.Value), new(structpb.Struct),
	} {
		hash := TypeHash(reflect.TypeOf(v))
		if other, isSeen := seen[hash]; isSeen {
			t.Errorf("%T has the hash of %T", v, other)
		}
		seen[hash] = v
	}
	if _, isSeen := seen[TypeHash(reflect.TypeFor[struct{ A []int }]())]; !isSeen {
		t.Error("the name of a type has changed its hash")
	}
}
