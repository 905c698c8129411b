package keys

import (
	"reflect"
	"slices"
	"testing"
)

// Erasure deletes only what Parse recognizes, so this test fails for a new kind of key with a name.
func TestParse_finds_the_name_in_every_key_that_has_one(t *testing.T) {
	t.Parallel()
	const name = "acme/a:{b}@c"
	notOfUsers := []string{ // channels, prefixes, and keys whose argument is no user's name
		"Probe", "Channel", "Stream", "PlacePrefix", "LimitSent", "LimitReport", "Account", "AccountLines", "AccountRetries", "Reclaim", "KeepTurn",
	}
	space, _ := NewSpace("shop", "blue:workflow")
	nested, _ := NewSpace("shop:europe", "")
	keysOf := func(s Space) map[string]string {
		all := map[string]string{
			"queue": s.TaskQueues().Place(name, 1), "list": ListQueue(s.LimitQueue(name), 7), "events": s.Events(name).Log,
			"ConfigAt": s.ConfigAt(name, "sha256:00"),
		}
		for method, call := range reflect.ValueOf(s).Methods() {
			var args []reflect.Value
			for in := range call.Type().Ins() {
				args = append(args, map[reflect.Kind]reflect.Value{reflect.String: reflect.ValueOf(name), reflect.Int: reflect.ValueOf(1)}[in.Kind()])
			}
			takesName := len(args) > 0 && args[0].Kind() == reflect.String
			if takesName && call.Type().NumOut() == 1 && call.Type().Out(0) == reflect.TypeFor[string]() && !slices.Contains(notOfUsers, method.Name) {
				if len(args) == 2 && args[1].Kind() == reflect.String && method.Name[:4] == "Stat" {
					args[0] = reflect.ValueOf("row.parts")
				}
				all[method.Name] = call.Call(args)[0].String()
			}
		}
		return all
	}
	for method, key := range keysOf(space) {
		if got, ok := space.Parse(key); !ok || got.Name != name {
			t.Errorf("%s: got %+v, %t for %s", method, got, ok, key)
		}
	}
	for _, key := range keysOf(nested) {
		if got, ok := space.Parse(key); ok {
			t.Errorf("got %+v for %s, which is in another namespace", got, key)
		}
	}
	if got, _ := space.Parse(space.Events(name).Seq); got.Part != "blue:workflow" {
		t.Errorf("got %+v; want the channel prefix", got)
	}
	for _, key := range []string{space.Active(), space.Counters(), space.Health(0), space.LimitOverrides(), space.LimitsClock(), "shop:payloads:config:a"} {
		if got, ok := space.Parse(key); ok {
			t.Errorf("got %+v for the shared key %s", got, key)
		}
	}
}
