package redisstate

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/internal/stored/envelope"
)

// testRedis is a Redis with methods to open stores, and to read and write raw values.
type testRedis struct {
	testing.TB
	server *miniredis.Miniredis
}

func newTestRedis(tb testing.TB) testRedis { return testRedis{tb, newServer(tb)} }

func (v testRedis) open(o Options) *Store {
	v.Helper()
	o.NearCacheBytes = -1
	return newStore(v, newClient(v, v.server), o)
}

func (v testRedis) set(s *Store, id string, value any) Ref {
	v.Helper()
	return save(v, s, Entry{ID: id, Workflow: "wf", Value: value})[0]
}

func (v testRedis) raw(id string) string {
	v.Helper()
	raw, err := v.server.Get("temporal-redis:config:" + id)
	if err != nil {
		v.Fatal(err)
	}
	return raw
}

func (v testRedis) put(id, raw string) {
	v.Helper()
	if err := v.server.Set("temporal-redis:config:"+id, raw); err != nil {
		v.Fatal(err)
	}
}

// wantConfig reads a key. It expects this JSON or this error.
func (v testRedis) wantConfig(s *Store, key Key, want any) {
	v.Helper()
	config, err := s.Get(v.Context(), key)
	switch want := want.(type) {
	case error:
		if !errors.Is(err, want) {
			v.Fatalf("%v: got %s, %v; want %v", key, config.JSON(), err, want)
		}
	case string:
		if err != nil || string(config.JSON()) != want {
			v.Fatalf("%v: got %s, %v; want %s", key, config.JSON(), err, want)
		}
	}
}

var long = strings.Repeat("a prompt of some length. ", 20)

func TestStore_refuses_swapped_encrypted_configs(t *testing.T) {
	t.Parallel()
	v := newTestRedis(t)
	o := Options{Keys: mustRing(t, "a"), Compression: CompressionZstd}
	writer := v.open(o)
	one, two := v.set(writer, "one", "content of one "+long), v.set(writer, "two", "content of two "+long)
	rawOne, rawTwo := v.raw("one"), v.raw("two")
	v.put("one", rawTwo)
	v.put("two", rawOne)
	// Neither the writer nor another process may return swapped configs.
	for _, reader := range []*Store{writer, v.open(o)} {
		for key, want := range map[Key]error{
			ID("one"): ErrCorrupt, ID("two"): ErrCorrupt, {ID: "one", Digest: two.Digest}: ErrCorrupt, one.Key(): ErrNotFound, two.Key(): ErrNotFound,
		} {
			v.wantConfig(reader, key, want)
		}
	}
	// The digest in the header is not encrypted, but it cannot be swapped either.
	const header = 2 + sha256.Size
	v.put("one", rawTwo[:header]+rawOne[header:])
	v.wantConfig(writer, ID("one"), ErrCorrupt)
	v.put("one", strings.Replace(rawOne, "wf", "xx", 1))
	v.wantConfig(writer, ID("one"), ErrCorrupt)
	v.put("one", rawOne)
	v.wantConfig(v.open(o), one.Key(), `"content of one `+long+`"`)
}

func TestStore_encrypts_an_unencrypted_config_when_it_is_saved_again(t *testing.T) {
	t.Parallel()
	v := newTestRedis(t)
	plain, sealed := v.open(Options{}), v.open(Options{Keys: mustRing(t, "a"), TTL: time.Hour})
	strict := v.open(Options{Keys: mustRing(t, "a"), RequireEncryption: true})
	ref := v.set(plain, "id", 1)
	v.wantConfig(sealed, ref.Key(), "1")
	v.wantConfig(strict, ref.Key(), ErrNotEncrypted)
	v.set(sealed, "id", 1)
	v.wantConfig(strict, ref.Key(), "1")
	v.wantConfig(plain, ref.Key(), ErrUnknownKey)
	if ttl := v.server.TTL("temporal-redis:config:id"); ttl != DefaultTTL {
		t.Fatalf("got TTL %v after the encryption; want %v", ttl, DefaultTTL)
	}
}

// References stay valid if a process without the key overwrites the config.
func TestStore_keeps_previous_versions_without_having_their_key(t *testing.T) {
	t.Parallel()
	v := newTestRedis(t)
	keyed := Options{Keys: mustRing(t, "a"), Compression: CompressionZstd}
	old := v.set(v.open(keyed), "id", long)
	keyless := v.open(Options{})
	fresh := v.set(keyless, "id", 2)
	v.wantConfig(keyless, ID("id"), "2")
	v.wantConfig(keyless, old.Key(), ErrUnknownKey)
	for key, want := range map[Key]string{old.Key(): `"` + long + `"`, fresh.Key(): "2"} {
		v.wantConfig(v.open(keyed), key, want)
	}
	// A writer without the key saves the same content again, so that it can read it.
	v.set(v.open(keyed), "id", 3)
	same := v.set(keyless, "id", 3)
	v.wantConfig(v.open(Options{}), same.Key(), "3")
}

// A previous version is encrypted with the key of its last writer. The key of the first writer may
// soon be removed.
func TestStore_encrypts_a_previous_version_with_the_key_of_its_last_writer(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ first, then, last Options }{
		"encryption enabled": {then: Options{Keys: mustRing(t, "a")}, last: Options{Keys: mustRing(t, "a"), RequireEncryption: true}},
		"key rotated":        {first: Options{Keys: mustRing(t, "a")}, then: Options{Keys: mustRing(t, "b", "a")}, last: Options{Keys: mustRing(t, "b")}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newTestRedis(t)
			first, then := v.open(test.first), v.open(test.then)
			ref := v.set(first, "id", "again")
			v.set(first, "id", "between")
			life := v.server.TTL("temporal-redis:config:id@" + string(ref.Digest))
			again := Entry{ID: "id", Workflow: "other", Value: "again", TTL: time.Minute}
			if refs, err := then.Set(t.Context(), again); err != nil || refs[0] != ref {
				t.Fatalf("got %v, %v; want %v", refs, err, ref)
			}
			v.set(then, "id", "last")
			v.wantConfig(v.open(test.last), ref.Key(), `"again"`)
			if config, err := v.open(test.last).Get(t.Context(), ref.Key()); err != nil || config.Workflow != "other" {
				t.Errorf("got the workflow %q, %v; want other", config.Workflow, err)
			}
			if now := v.server.TTL("temporal-redis:config:id@" + string(ref.Digest)); now != life {
				t.Errorf("got TTL %v; want %v", now, life)
			}
		})
	}
}

// During a rolling deployment, processes have different compressions. Each reads the configs of the
// others, by id and by reference.
func TestStore_reads_every_compression(t *testing.T) {
	t.Parallel()
	v := newTestRedis(t)
	all := []Compression{"", CompressionNone, CompressionS2, CompressionZstd}
	refs := make(map[Ref]string)
	for i, w := range all {
		ref := v.set(v.open(Options{Compression: w}), "id", fmt.Sprint(i, long))
		refs[ref] = fmt.Sprintf("%q", fmt.Sprint(i, long))
		for _, r := range all {
			reader := v.open(Options{Compression: r, Keys: mustRing(t, "a")})
			v.wantConfig(reader, ID("id"), refs[ref])
			for ref, want := range refs {
				v.wantConfig(reader, ref.Key(), want)
			}
		}
	}
	// Another compression alone is no reason to write a config again.
	before := v.raw("id")
	v.set(v.open(Options{Compression: CompressionS2}), "id", fmt.Sprint(3, long))
	if v.raw("id") != before {
		t.Fatal("rewrote an unchanged config with another compression")
	}
}

// An attacker without the key writes a value where the store keeps a previous version. The store
// must not encrypt it, and must replace it.
func TestStore_replaces_a_forged_previous_version(t *testing.T) {
	t.Parallel()
	ring := ringOf(t, key("k"))
	strict := Options{Keys: ring, RequireEncryption: true}
	ring = ringOf(t, key("k"), key("old"))
	strict.Keys = ring
	lenient := Options{Keys: ring}
	earlier := envelope.Value{Sum: sha256.Sum256([]byte("4")), TTL: time.Hour, Workflow: "wf", Payload: []byte("4")}
	for name, test := range map[string]struct {
		o     Options
		forge func(own, other sum) []byte
	}{
		"other content":  {strict, func(_, other sum) []byte { return forgedValue(other).Encode(envelope.Envelope{}, "a") }},
		"other workflow": {strict, func(own, _ sum) []byte { return forgedValue(own).Encode(envelope.Envelope{}, "a") }},
		"another key": {strict, func(own, _ sum) []byte {
			return forgedValue(own).Encode(envelope.Envelope{Keys: ringOf(t, sameID("k")).ring()}, "a")
		}},
		"earlier content": {strict, func(sum, sum) []byte {
			return earlier.Encode(envelope.Envelope{Keys: ringOf(t, key("old")).ring()}, "a")
		}},
		"encryption not required": {lenient, func(own, _ sum) []byte {
			forged := forgedValue(own)
			forged.Payload = []byte(`"A"`)
			return forged.Encode(envelope.Envelope{}, "a")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newTestRedis(t)
			s := v.open(test.o)
			own := v.set(s, "a", "A")
			previous := "a@" + string(own.Digest)
			v.put(previous, string(test.forge(sha256.Sum256([]byte(`"A"`)), sha256.Sum256([]byte("1")))))
			v.set(s, "a", "B")
			v.wantConfig(s, own.Key(), `"A"`)
			config, err := v.open(strict).Get(t.Context(), own.Key())
			if err != nil || config.Workflow != "wf" {
				t.Errorf("got the workflow %q, %v; want wf", config.Workflow, err)
			}
			v.put("a", v.raw(previous)) // encrypted bytes are valid under the same id
			v.wantConfig(s, ID("a"), `"A"`)
		})
	}
}

// forgedValue returns a value whose header claims to be for the content with this digest.
func forgedValue(of sum) envelope.Value {
	return envelope.Value{Sum: of, TTL: 1000 * time.Hour, Workflow: "attacker", Payload: []byte("1")}
}
