package redisstate

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	failurepb "go.temporal.io/api/failure/v1" //nolint:depguard // only a sample of a message with a oneof
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Workers of several releases, built with several versions of Go, share a fleet. The sums are those of 0.12.0 with Go 1.26.
// Never update one: a Source would no longer match the references in running workflows.
func TestDigests_are_the_same_in_each_release_and_version_of_Go(t *testing.T) {
	t.Parallel()
	for _, kind := range []struct {
		name, want string
		value      func(generator) any
	}{
		{name: "floats", want: "9746c120f86b8f66", value: func(g generator) any { return []any{g.float(), float32(math.Mod(g.float(), 1e38))} }},
		{name: "escapes", want: "25f2c4e9d41a915d", value: func(g generator) any { return g.text() }},
		{name: "untyped", want: "469781415e6a2c7d", value: func(g generator) any { return []any{g.untyped(3)} }},
		{name: "map keys", want: "c8f166fd0ce31dc8", value: generator.maps},
		{name: "embedded structs", want: "6d47a9f069b20ce5", value: generator.embedding},
		{name: "tags", want: "a140849f7cdc43cb", value: generator.tagged},
		{name: "RawMessage", want: "9fd9913ece6dac7e", value: generator.raw},
		{name: "messages", want: "5810d70c6218496a", value: generator.message},
	} {
		g, sum := generator{rand.New(rand.NewPCG(1, 2))}, sha256.New()
		for range 500 {
			config, err := NewConfig("a", "", kind.value(g))
			must(t, err)
			sum.Write([]byte(config.Ref.Digest))
		}
		if got := fmt.Sprintf("%.8x", sum.Sum(nil)); got != kind.want {
			t.Errorf("%s: got the sum %s; want %s", kind.name, got, kind.want)
		}
	}
}

// generator creates random values.
type generator struct{ *rand.Rand }

func oneOf[T any](g generator, values ...T) T { return values[g.IntN(len(values))] }

func (g generator) float() float64 {
	finite := math.Float64frombits(g.Uint64() &^ (1 << 52))
	return oneOf(g, finite, g.Float64(), math.Pow10(g.IntN(50)-25), float64(g.Int64()), math.Copysign(0, -1), math.MaxFloat64)
}

func (g generator) text() string {
	var text strings.Builder
	for range g.IntN(5) {
		text.WriteString(oneOf(g, string(g.Int32N(0x80)), string(g.Int32N(0x20000)), `"\/`, "<&>", "\u2028", "\ufffd", `\ufffd`, "{}", "null"))
	}
	return text.String()
}

func (g generator) untyped(depth int) any {
	if depth == 0 || g.IntN(2) == 0 {
		return oneOf[any](g, nil, true, g.float(), g.text(), []any{}, map[string]any{})
	}
	return oneOf[any](g, []any{g.untyped(depth - 1), g.untyped(depth - 1)}, map[string]any{g.text(): g.untyped(depth - 1), "key": g.untyped(depth - 1)})
}

func (g generator) maps() any {
	return []any{
		map[string]int{g.text(): 1, g.text(): 1}, map[int64]int{-g.Int64(): 1, g.Int64N(20): 1}, map[uint64]int{g.Uint64(): 1},
		map[time.Time]int{time.Unix(0, g.Int64()).UTC(): 1}, map[netip.Addr]int{netip.IPv6Loopback(): 1}, map[money]int{{g.IntN(99)}: 1},
	}
}

func (g generator) embedding() any {
	type first struct{ Shadowed, Ambiguous, Renamed string }
	type Second struct {
		Ambiguous string
		Tagged    string `json:"Renamed"`
	}
	type Labels map[string]string
	return struct {
		first
		*Second
		Labels
		Shadowed float64
	}{first{g.text(), g.text(), g.text()}, oneOf(g, nil, &Second{g.text(), g.text()}), Labels{g.text(): g.text()}, g.float()}
}

func (g generator) tagged() any {
	field := reflect.ValueOf(oneOf[any](g, g.text(), g.float(), g.Int64(), true, new(g.float()), []byte(g.text()), [2]byte{1, 2}, []int{},
		map[string]int{}, square{}, time.Duration(g.Int64()), time.Unix(0, g.Int64()).In(time.FixedZone("", 3600)), json.Number("1.50")))
	tag := oneOf(g, "", "name", "-", "a b", "é<$") + oneOf(g, "", ",omitempty", ",omitzero", ",inline") + oneOf(g, "", ",string")
	value := reflect.New(reflect.StructOf([]reflect.StructField{{Name: "F", Type: field.Type(), Tag: reflect.StructTag(`json:"` + tag + `"`)}}))
	value.Elem().Field(0).Set(oneOf(g, field, reflect.Zero(field.Type())))
	return value.Interface()
}

func (g generator) raw() any {
	text := json.RawMessage(fmt.Sprintf(` { "z\u%04X" : [ %E, -0, 1.0, %d0 ], "a" : "\/<\u%04x\ud83d\ude00\ud800" } `,
		g.IntN(0x10000), g.float(), g.Uint64(), g.IntN(0x30)))
	return oneOf[any](g, text, &text, []json.RawMessage{text, nil})
}

func (g generator) message() any {
	list, _ := structpb.NewList([]any{g.untyped(2)}) // it has only the types of JSON
	delay := durationpb.New(time.Duration(g.Int64()))
	withOneof := &failurepb.Failure{Message: g.text(), FailureInfo: &failurepb.Failure_ApplicationFailureInfo{
		ApplicationFailureInfo: &failurepb.ApplicationFailureInfo{NextRetryDelay: delay},
	}}
	return oneOf[any](g, list, delay, withOneof, &failurepb.Failure{Message: g.text()}, wrapperspb.UInt64(g.Uint64()), wrapperspb.Float(g.Float32()))
}
