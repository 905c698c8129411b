package keys

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func space(t testing.TB, namespace, channelPrefix string) Space {
	t.Helper()
	s, err := NewSpace(namespace, channelPrefix)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSpace_returns_the_documented_names(t *testing.T) {
	t.Parallel()
	s := space(t, "", "")
	events := s.Events("w:1")
	for got, want := range map[string]string{
		s.Namespace():                      "temporal-redis",
		s.Config("a:1"):                    "temporal-redis:config:a%3A1",
		s.ConfigAt("a", "sha256:0"):        "temporal-redis:config:a@sha256:0",
		s.Metadata("m"):                    "temporal-redis:metadata:m",
		s.WorkflowIndex("w"):               "temporal-redis:index:w",
		s.Session("w/r"):                   "temporal-redis:session:w%2Fr",
		s.Counters():                       "temporal-redis:@counters",
		s.State("workflow", "w}"):          "temporal-redis:state:workflow:{w%7D}",
		s.StateGuard("workflow", "w"):      "temporal-redis:guard:workflow:{w}",
		s.StateChanges("workflow", "w"):    "temporal-redis:changes:workflow:{w}",
		s.Gauges():                         "temporal-redis:@gauges",
		s.WorkflowPreviousIndex("w@"):      "temporal-redis:index:w%40@aside",
		s.Failed():                         "temporal-redis:failed",
		s.Lock("r{}"):                      "temporal-redis:lock:{r%7B%7D}",
		s.Fence("r"):                       "temporal-redis:fence:{r}",
		s.LockQueue("r"):                   "temporal-redis:lockq:{r}",
		ListQueue(s.LockQueue("{r"), 7):    "temporal-redis:lockq:7:{%7Br}",
		s.Hold("l:1", "a"):                 "temporal-redis:hold:{l%3A1}:a",
		s.Place("l:1", 2):                  "temporal-redis:limit:{l%3A1}:2",
		s.PlaceFence("l", 2):               "temporal-redis:limitfence:{l}:2",
		s.PlaceGrant("l", 2):               "temporal-redis:limitgrant:{l}:2",
		s.LimitQueue("l"):                  "temporal-redis:limitq:{l}",
		s.LimitSearch("l", 60, 80):         "temporal-redis:limitsearch:{l}:60:80",
		s.LimitWaiters("l"):                "temporal-redis:limitwaiters:{l}",
		s.LockWaiters("l"):                 "temporal-redis:lockwaiters:{l}",
		s.SweepLease("l", 5, "a:b"):        "temporal-redis:holdsweep:{l}:5:a%3Ab",
		s.SweepNotes("l", 5, "a"):          "temporal-redis:holdsweep:{l}:5:a:notes",
		s.LimitReserved("l"):               "temporal-redis:limitwait:{l}",
		s.Channel("w:1"):                   "workflow:w%3A1",
		events.Channel:                     "workflow:w%3A1",
		events.Seq:                         "temporal-redis:events:{workflow:w%3A1}:seq",
		events.Log:                         "temporal-redis:events:{workflow:w%3A1}:log",
		NamespaceFor("my ns"):              "temporal-redis:my%20ns",
		space(t, "n", "p").Channel("w"):    "p:workflow:w",
		space(t, "n", "p").Events("w").Log: "n:events:{p:workflow:w}:log",
	} {
		if got != want {
			t.Errorf("got %s; want %s", got, want)
		}
	}
}

func TestNewSpace_rejects_prefixes_with_special_characters(t *testing.T) {
	t.Parallel()
	for _, bad := range []string{"a b", "a{b}", "a*", "a?", "[a]", "a\n", "é", "a@b", strings.Repeat("a", MaxNamespaceBytes+1)} {
		for _, prefix := range []struct{ namespace, channel string }{{namespace: bad}, {channel: bad}} {
			_, err := NewSpace(prefix.namespace, prefix.channel)
			if err == nil || strings.Contains(err.Error(), "\n") || len(err.Error()) > 200 {
				t.Errorf("%.20q: got %v; want an error of one short line", prefix, err)
			}
		}
	}
	for _, good := range []string{"a", "a:b:c", NamespaceFor("{any} thing*"), strings.Repeat("a", MaxNamespaceBytes)} {
		if _, err := NewSpace(good, good); err != nil {
			t.Errorf("%.20q: got %v; want no error", good, err)
		}
	}
}

func TestConfigID_accepts_only_names_from_Config(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		id := rapid.StringN(1, 50, -1).Draw(t, "id")
		s, err := NewSpace("ns", "")
		if err != nil {
			t.Fatal(err)
		}
		if got, ok := s.ConfigID(s.Config(id)); !ok || got != id {
			t.Fatalf("%q: got %q, %v from ConfigID", id, got, ok)
		}
		for _, foreign := range []string{
			s.ConfigAt(id, "sha256:0"), s.Metadata(id), s.WorkflowIndex(id), s.Session(id), s.Counters(), s.Lock(id),
			"other:config:" + Escape(id), "ns:config:", "x" + s.Config(id),
		} {
			if got, ok := s.ConfigID(foreign); ok {
				t.Fatalf("%q: got the config id %q; want none", foreign, got)
			}
		}
	})
}

func TestPlaceOf_accepts_only_names_from_Place(t *testing.T) {
	t.Parallel()
	s := space(t, "ns", "")
	if limit, place, ok := s.PlaceOf(s.Place("a}:7", 20)); !ok || limit != "a}:7" || place != 20 {
		t.Errorf("got %q, %d, %t", limit, place, ok)
	}
	for _, foreign := range []string{"", "7", s.Lock("a"), s.PlaceFence("a", 1), s.PlacePrefix("a"), s.Place("a", 0), s.PlacePrefix("a") + "+1"} {
		if limit, place, ok := s.PlaceOf(foreign); ok {
			t.Errorf("%q: got permit %d of %q; want none", foreign, place, limit)
		}
	}
}

// nameFuncs are the functions that return a name for an id, by the kind of key.
var nameFuncs = map[string]func(Space, string) string{
	"config":      Space.Config,
	"previous":    func(s Space, id string) string { return s.ConfigAt(id, "sha256:00") },
	"metadata":    Space.Metadata,
	"index":       Space.WorkflowIndex,
	"session":     Space.Session,
	"counters":    func(s Space, _ string) string { return s.Counters() },
	"gauges":      func(s Space, _ string) string { return s.Gauges() },
	"state":       func(s Space, id string) string { return s.State("workflow", id) },
	"guard":       func(s Space, id string) string { return s.StateGuard("workflow", id) },
	"changes":     func(s Space, id string) string { return s.StateChanges("workflow", id) },
	"lock":        Space.Lock,
	"fence":       Space.Fence,
	"grant":       Space.LockGrant,
	"queue":       Space.LockQueue,
	"place":       func(s Space, id string) string { return s.Place(id, 3) },
	"place fence": func(s Space, id string) string { return s.PlaceFence(id, 3) },
	"place grant": func(s Space, id string) string { return s.PlaceGrant(id, 3) },
	"limit queue": Space.LimitQueue,
	"reserved":    Space.LimitReserved,
	"probe":       Space.Probe,
	"health":      func(s Space, id string) string { return s.Health(len(id)) },
	"seq":         func(s Space, id string) string { return s.Events(id).Seq },
	"log":         func(s Space, id string) string { return s.Events(id).Log },
	"snapshot":    func(s Space, id string) string { return s.Events(id).Snapshot },
	"details":     func(s Space, id string) string { return s.Events(id).Details },
	"epoch":       func(s Space, id string) string { return s.Events(id).Epoch },
}

func TestSpace_names_are_unique(t *testing.T) {
	t.Parallel()
	ids := rapid.StringOfN(rapid.RuneFrom([]rune("ab:@{}%3A*")), 1, 6, -1)
	kinds := rapid.SampledFrom(slices.Sorted(maps.Keys(nameFuncs)))
	namespaces := rapid.SampledFrom([]string{"n", "n:config", "n:index", "n:lock", "n:limit", "n:config:a", "m", "n:events", "n:probe", "n:session"})
	rapid.Check(t, func(t *rapid.T) {
		type thing struct{ namespace, kind, id string }
		named := make(map[string]thing)
		for range 40 {
			x := thing{namespaces.Draw(t, "namespace"), kinds.Draw(t, "kind"), ids.Draw(t, "id")}
			switch x.kind {
			case "invalidation", "counters", "gauges":
				x.id = ""
			case "health": // has a number
				x.id = strings.Repeat("n", len(x.id))
			}
			s, err := NewSpace(x.namespace, "")
			if err != nil {
				t.Fatal(err)
			}
			name := nameFuncs[x.kind](s, x.id)
			if other, taken := named[name]; taken && other != x {
				t.Fatalf("%+v and %+v: got the same name %s", x, other, name)
			}
			named[name] = x
		}
	})
}

// slot returns the Redis Cluster slot of a key: the CRC16 (XMODEM) of its hash tag, or of the
// whole key if it has none. Source: the Redis Cluster specification.
func slot(key string) uint16 {
	if open := strings.IndexByte(key, '{'); open >= 0 {
		if length := strings.IndexByte(key[open+1:], '}'); length > 0 {
			key = key[open+1 : open+1+length]
		}
	}
	var crc uint16
	for i := range len(key) {
		crc ^= uint16(key[i]) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x1021
			} else {
				crc <<= 1
			}
		}
	}
	return crc % 16384
}

func TestSpace_keys_of_a_transaction_share_a_slot(t *testing.T) {
	t.Parallel()
	if got := slot("123456789"); got != 0x31C3%16384 {
		t.Fatalf("got slot %d for the example of the specification", got)
	}
	rapid.Check(t, func(t *rapid.T) {
		id := rapid.StringN(1, 30, -1).Draw(t, "id")
		s, err := NewSpace("ns", rapid.SampledFrom([]string{"", "prefix", "a:b"}).Draw(t, "prefix"))
		if err != nil {
			t.Fatal(err)
		}
		e := s.Events(id)
		for _, group := range [][]string{
			{e.Channel, e.Seq, e.Log, e.Snapshot, e.Details, e.Epoch},
			{s.Lock(id), s.Fence(id), s.LockQueue(id), s.LockGrant(id)},
			{s.Place(id, 1), s.Place(id, 20), s.PlaceFence(id, 3), s.PlaceGrant(id, 3), s.LimitQueue(id), s.LimitReserved(id)},
			{s.Place(id, 1), s.LimitSearch(id, 60, 80), s.LockWaiters(id), s.LimitWaiters(id), s.SweepLease(id, 5, id), s.SweepNotes(id, 5, id)},
			{s.Hold(id, "a"), s.Lock(id), s.Place(id, 1)},
		} {
			for _, name := range group[1:] {
				if slot(name) != slot(group[0]) {
					t.Fatalf("%s and %s are in different slots", group[0], name)
				}
			}
		}
	})
}

func TestLeasePattern_matches_leases_but_not_the_keys_that_outlive_them(t *testing.T) {
	t.Parallel()
	s, _ := NewSpace("", "")
	for key, want := range map[string]bool{
		s.Lock("a"): true, s.Place("a", 1): true, s.TaskQueues().Place("a", 1): true,
		s.LockGrant("lock:{"): false, s.Fence("a"): false, s.PlaceGrant("a", 1): false, s.PlaceFence("a", 1): false,
	} {
		if got, _ := path.Match(s.LeasePattern(), key); got != want {
			t.Errorf("%s: got %t; want %t", key, got, want)
		}
	}
}
