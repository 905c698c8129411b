package redisstate

import (
	"context"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// hidden has a field that only topCodec encodes.
type hidden struct{ n int }

// topCodec handles a type specially, but not inside other values, as the default Codec does with
// protobuf messages.
type topCodec struct{}

func (topCodec) Marshal(v any) ([]byte, error) {
	if h, ok := v.(hidden); ok {
		v = h.n
	}
	return json.Marshal(v)
}

func (topCodec) Unmarshal(data []byte, v any) error {
	if h, ok := v.(*hidden); ok {
		v = &h.n
	}
	return json.Unmarshal(data, v)
}

func TestNewAggregateCache_gives_the_Codec_each_part(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.Codec = topCodec{}
	state := Aggregate[hidden, hidden]{Head: hidden{1}, Parts: map[string]hidden{"a": {2}}}
	wantCached(t, newClient(t, newServer(t)), o, state)
}

// Earlier releases keep such a state in a hash, under the same guard.
func TestNewAggregateCache_keeps_large_states_beside_those_of_earlier_releases(t *testing.T) {
	t.Parallel()
	server, o := newServer(t), quiet()
	o.MaxConfigBytes = 1000
	space, err := o.space()
	must(t, err)
	ofEarlierRelease := space.State("k", "a")
	server.HSet(ofEarlierRelease, "head", "old")

	part := strings.Repeat("a", 900)
	large := Aggregate[string, string]{Head: "h", Parts: map[string]string{"a": part, "b": part}}
	wantCached(t, newClient(t, server), o, large)

	if got := server.HGet(ofEarlierRelease, "head"); got != "old" {
		t.Errorf("got %q in the hash; want old", got)
	}
}

// wantCached reads the state "a" of the kind "k" twice, and checks that only the first read loads it.
func wantCached[H, P any](t *testing.T, client redis.UniversalClient, o Options, state Aggregate[H, P]) {
	t.Helper()
	loads := 0
	load := func(context.Context, string) (Aggregate[H, P], error) {
		loads++
		return state, nil
	}
	c, err := NewAggregateCache(client, CacheOptions[Aggregate[H, P]]{Kind: "k", Load: load}, o)
	must(t, err)
	defer c.Close()
	c.engine.Wait = time.Minute // a busy machine is not an outage

	for range 2 {
		got, err := c.Get(t.Context(), "a")
		if err != nil || !reflect.DeepEqual(got, state) {
			t.Errorf("got %v, %v; want the state", got, err)
		}
	}
	if loads != 1 {
		t.Errorf("got %d loads; want 1", loads)
	}
}
