package callheader

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// storedHeader has every field of the header, as released versions write it. Add new fields, but change none.
const storedHeader = `{
	"ref": {"id": "config", "digest": "digest"},
	"task": "charge", "call": 7, "hidden": true,
	"policy": {"config": 1, "lock": 2, "lock_key": "tenant", "status": 1, "pause": 2},
	"named": {"locks": ["a"], "limits": [{"name": "b", "places": 3}], "too_many": 1001, "lock": 1, "lock_key": "tenant"},
	"holds": {
		"inside": [{"name": "c", "places": 4, "number": "1", "grant": {"permit": 2, "token": "t", "fence": 5, "at": 6}}],
		"canceled": [{"type": "Charge", "since": "2026-01-01T00:00:00Z", "until": "2026-01-01T00:01:00Z"}],
		"bounded": true, "one_attempt": true, "skips_held": true, "run": "first", "lock": 1, "lock_key": "tenant"
	},
	"hold": {"name": "d", "number": "2"},
	"around": {"inside": []},
	"canceled_since": "2026-01-01T00:00:00Z",
	"priority": 1, "attempts": 3, "max_interval": 1, "expires": true, "again": true,
	"original": {
		"attempts": 3, "bound": 3, "schedule_to_start": 1, "start_to_close": 2, "schedule_to_close": 3,
		"locked": true, "initial": 4, "maximum": 5
	},
	"limits": {"attempts": 3}
}`

// A replay does not compare headers, and a worker reads its own headers under any names. But a renamed field would be
// lost on its way to or from a worker of another release.
func TestHeader_keeps_its_JSON_names(t *testing.T) {
	t.Parallel()
	var h Header
	decoder := json.NewDecoder(strings.NewReader(storedHeader))
	decoder.DisallowUnknownFields()
	testinfra.Must(t, decoder.Decode(&h))
	wantEveryField(t, "header", reflect.ValueOf(h), make(map[reflect.Type]bool))
	if want := (Policy{Config: On, Lock: Off, LockKey: "tenant", Status: On, Pause: Off}); h.Policy != want {
		t.Errorf("got %+v; want %+v", h.Policy, want)
	}
}

func TestEncode_writes_only_what_the_last_release_reads(t *testing.T) {
	t.Parallel()
	critical := Policy{Lock: On, LockKey: "tenant"}
	for want, h := range map[string]Header{
		`{"call":1,"named":{"locks":["a"]},"attempts":3,"original":{"locked":true}}`: {Named: &Named{Locks: []string{"a"}}},
		`{"call":1,"policy":{"lock":1,"lock_key":"tenant"},"named":{"locks":["a"],"lock":1,"lock_key":"tenant"},` +
			`"holds":{"inside":null,"lock":1,"lock_key":"tenant"},"attempts":3,"original":{"locked":true}}`: {
			Policy: critical, Named: &Named{Locks: []string{"a"}}, Holds: &Holds{},
		},
	} {
		h.Call = 1
		h.CopyOptions(workflow.ActivityOptions{StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 3}}, h.Policy, true)
		if payload, err := Encode(h); err != nil || string(payload.GetData()) != want {
			t.Errorf("got %s, %v; want %s", payload.GetData(), err, want)
		}
	}
}

func TestAsWritten_replaces_the_placeholders_of_earlier_releases(t *testing.T) {
	t.Parallel()
	const placeholder = `"policy":{"lock":1,"lock_key":"WithLock and WithLimit need temporal-redis 0.4 or newer"}`
	critical := Policy{Lock: On, LockKey: "tenant"}
	for fields, want := range map[string]Policy{
		`"named":{"locks":["a"]}`:                                                          {},
		`"named":{"locks":["a"],"lock":1,"lock_key":"tenant"}`:                             critical,
		`"named":{"lock":1,"lock_key":"RunLocked"},"holds":{"lock":1,"lock_key":"tenant"}`: critical,
		`"named":{"lock":1,"lock_key":"RunLocked"},"hold":{"name":"a"}`:                    {},
		`"canceled_since":"2026-01-01T00:00:00Z"`:                                          {},
	} {
		var h Header
		testinfra.Must(t, json.Unmarshal([]byte("{"+placeholder+","+fields+"}"), &h))
		if got := h.AsWritten().Policy; got != want {
			t.Errorf("%s: got %+v; want %+v", fields, got, want)
		}
	}
}

// wantEveryField reports the fields that are zero in the first value of each struct type.
func wantEveryField(t *testing.T, path string, v reflect.Value, seen map[reflect.Type]bool) {
	switch {
	case v.IsZero():
		t.Errorf("storedHeader lacks %s", path)
	case v.Kind() == reflect.Pointer && v.Elem().Kind() == reflect.Struct:
		wantEveryField(t, path, v.Elem(), seen)
	case v.Kind() == reflect.Slice:
		wantEveryField(t, path, v.Index(0), seen)
	case v.Kind() == reflect.Struct && !seen[v.Type()]:
		seen[v.Type()] = true
		for field, value := range v.Fields() {
			if field.IsExported() {
				wantEveryField(t, path+"."+field.Name, value, seen)
			}
		}
	}
}
