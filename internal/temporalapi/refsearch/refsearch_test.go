package refsearch

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/compozy/temporal-redis/redisstate"
)

var ref = redisstate.Ref{ID: "prompt", Digest: redisstate.Digest("sha256:" + strings.Repeat("a", 64))}

type tree struct {
	Left, Right *tree
	Prompt      *redisstate.Ref
}

type optional struct{ value redisstate.Ref }

func (o optional) MarshalJSON() ([]byte, error) { return json.Marshal(o.value) }

type panics struct{ Value any }

func (panics) MarshalJSON() ([]byte, error) { panic("no") }

func TestIn_finds_each_reference_that_a_converter_would_encode(t *testing.T) {
	t.Parallel()
	text, _ := json.Marshal([]any{ref})
	untyped := map[string]any{"id": ref.ID, "digest": string(ref.Digest)}
	message, _ := structpb.NewStruct(untyped)
	cycle, loop := new(tree), new(any)
	cycle.Left, cycle.Right, *loop = cycle, cycle, loop
	type hidden struct{ Prompt redisstate.Ref }
	type renamed struct {
		Name string `json:"config_id"`
		Hash *string
	}
	type omitted struct {
		Prompt redisstate.Ref `json:"-"`
	}
	for name, c := range map[string]struct {
		value any
		want  bool
	}{
		"value":          {ref, true},
		"pointer":        {&ref, true},
		"embedded":       {struct{ hidden }{hidden{ref}}, true},
		"recursive type": {tree{Right: &tree{Left: &tree{Prompt: &ref}}}, true},
		"map of ints":    {map[int][1]any{1: {ref}}, true},
		"untyped":        {[]any{1, untyped}, true},
		"map of strings": {map[string]string{"id": ref.ID, "digest": string(ref.Digest)}, true},
		"other names":    {renamed{ref.ID, new(string(ref.Digest))}, true},
		"raw JSON":       {struct{ Raw json.RawMessage }{text}, true},
		"own JSON":       {map[string]optional{"a": {ref}}, true},
		"message":        {message, true},
		"payloads":       {&commonpb.Payloads{Payloads: []*commonpb.Payload{{Data: []byte("1")}, {Data: text}}}, true},
		"raw value":      {converter.NewRawValue(&commonpb.Payload{Data: text}), true},
		"private":        {struct{ ref redisstate.Ref }{ref}, false},
		"omitted":        {omitted{ref}, false},
		"no digest":      {redisstate.Ref{ID: ref.ID, Digest: "sha256:a"}, false},
		"nil":            {(*redisstate.Ref)(nil), false},
		"cycle":          {cycle, false},
		"loop":           {loop, false},
		"panic":          {panics{}, false},
	} {
		other := redisstate.Ref{ID: "other", Digest: ref.Digest} // follows a value that ends its search
		want := []redisstate.Ref{other}
		if c.want {
			want = []redisstate.Ref{ref, other}
		}
		if got := In(c.value, other); !slices.Equal(got, want) {
			t.Errorf("%s: got %v; want %v", name, got, want)
		}
	}
}

func TestPlan_skips_the_types_that_cannot_have_a_reference(t *testing.T) {
	t.Parallel()
	type row struct {
		Name, Text string
		At         time.Time
		Next       *row
	}
	type numbered struct {
		ID   string
		Data []byte
	}
	for _, value := range []any{"", []byte{}, []string{}, [][]float32{}, map[string]int{}, []row{}, map[string]*numbered{}} {
		if planOf(reflect.TypeOf(value)).mayHaveRefs {
			t.Errorf("a %T is searched", value)
		}
	}
}

func TestIn_decodes_only_the_references_of_a_large_JSON_text(t *testing.T) { // not parallel, because it counts allocations
	odd := redisstate.Ref{ID: `a "{b}": [\`, Digest: ref.Digest}
	rows := slices.Repeat([]any{map[string]any{"id": "row", "text": `"}`, "tags": []string{string(ref.Digest)}}}, 5000)
	text, _ := json.MarshalIndent(map[string]any{"id": odd.ID, "nested": rows, "other": 1, "sum": odd.Digest}, "", " ")
	var got []redisstate.Ref
	if allocations := testing.AllocsPerRun(1, func() { got = In(json.RawMessage(text)) }); allocations > 100 || !slices.Equal(got, []redisstate.Ref{odd}) {
		t.Errorf("got %v with %v allocations; want %v with few", got, allocations, odd)
	}
	for end := range 200 {
		In(json.RawMessage(text[len(text)-end:]), json.RawMessage(text[len(text)-200:len(text)-end])) // must not hang
	}
}
