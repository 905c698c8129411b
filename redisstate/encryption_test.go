package redisstate

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

var longText = strings.Repeat("a prompt of some length. ", 20)

func TestStore_rejects_swapped_encrypted_configs(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	o := Options{Keys: ringWithIDs(t, "a"), Compression: CompressionZstd}
	writer := r.openStore(o)
	one := r.set(writer, "one", "content of one "+longText)
	two := r.set(writer, "two", "content of two "+longText)
	rawOne, rawTwo := r.raw("one"), r.raw("two")
	r.setRaw("one", rawTwo)
	r.setRaw("two", rawOne)
	// Neither the writer nor another process may return swapped configs.
	for _, reader := range []*Store{writer, r.openStore(o)} {
		for key, want := range map[Key]error{
			ID("one"):                       ErrCorrupt,
			ID("two"):                       ErrCorrupt,
			{ID: "one", Digest: two.Digest}: ErrCorrupt,
			one.Key():                       ErrNotFound,
			two.Key():                       ErrNotFound,
		} {
			r.wantReadError(reader, key, want)
		}
	}

	// The digest in the header is not encrypted, but it cannot be swapped either.
	const digestEnd = 2 + sha256.Size // after version and flags
	r.setRaw("one", rawTwo[:digestEnd]+rawOne[digestEnd:])
	r.wantReadError(writer, ID("one"), ErrCorrupt)
	r.setRaw("one", strings.Replace(rawOne, "wf", "xx", 1))
	r.wantReadError(writer, ID("one"), ErrCorrupt)
	r.setRaw("one", rawOne)
	r.wantConfig(r.openStore(o), one.Key(), `"content of one `+longText+`"`)
}

func TestStore_encrypts_an_unencrypted_config_when_it_is_saved_again(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	plain := r.openStore(Options{})
	sealed := r.openStore(Options{Keys: ringWithIDs(t, "a"), TTL: time.Hour})
	strict := r.openStore(Options{Keys: ringWithIDs(t, "a"), RequireEncryption: true})
	ref := r.set(plain, "id", 1)
	r.wantConfig(sealed, ref.Key(), "1")
	r.wantReadError(strict, ref.Key(), ErrNotEncrypted)
	r.set(sealed, "id", 1)
	r.wantConfig(strict, ref.Key(), "1")
	r.wantReadError(plain, ref.Key(), ErrUnknownKey)
	if ttl := r.server.TTL("temporal-redis:config:id"); ttl != DefaultTTL {
		t.Fatalf("got TTL %v after the encryption; want %v", ttl, DefaultTTL)
	}
}

// References stay valid if a process without the key overwrites the config.
func TestStore_keeps_previous_versions_without_having_their_key(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	keyed := Options{Keys: ringWithIDs(t, "a"), Compression: CompressionZstd}
	old := r.set(r.openStore(keyed), "id", longText)
	keyless := r.openStore(Options{})
	fresh := r.set(keyless, "id", 2)
	r.wantConfig(keyless, ID("id"), "2")
	r.wantReadError(keyless, old.Key(), ErrUnknownKey)
	for key, want := range map[Key]string{old.Key(): `"` + longText + `"`, fresh.Key(): "2"} {
		r.wantConfig(r.openStore(keyed), key, want)
	}
	// A writer without the key saves the same content again, so that it can read it.
	r.set(r.openStore(keyed), "id", 3)
	same := r.set(keyless, "id", 3)
	r.wantConfig(r.openStore(Options{}), same.Key(), "3")
}

// A previous version is encrypted with the key of its last writer. The key of the first writer may
// soon be removed.
func TestStore_encrypts_a_previous_version_with_the_key_of_its_last_writer(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ first, then, last Options }{
		"encryption enabled": {
			then: Options{Keys: ringWithIDs(t, "a")},
			last: Options{Keys: ringWithIDs(t, "a"), RequireEncryption: true},
		},
		"key rotated": {
			first: Options{Keys: ringWithIDs(t, "a")},
			then:  Options{Keys: ringWithIDs(t, "b", "a")},
			last:  Options{Keys: ringWithIDs(t, "b")},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRawRedis(t)
			first, then := r.openStore(test.first), r.openStore(test.then)
			ref := r.set(first, "id", "again")
			r.set(first, "id", "between")
			ttl := r.server.TTL("temporal-redis:config:id@" + string(ref.Digest))
			again := Entry{ID: "id", Workflow: "other", Value: "again", TTL: time.Minute}
			if refs, err := then.Set(t.Context(), again); err != nil || refs[0] != ref {
				t.Fatalf("got %v, %v; want %v", refs, err, ref)
			}
			r.set(then, "id", "last")
			r.wantConfig(r.openStore(test.last), ref.Key(), `"again"`)
			if config, err := r.openStore(test.last).Get(t.Context(), ref.Key()); err != nil || config.Workflow != "other" {
				t.Errorf("got the workflow %q, %v; want other", config.Workflow, err)
			}
			if now := r.server.TTL("temporal-redis:config:id@" + string(ref.Digest)); now != ttl {
				t.Errorf("got TTL %v; want %v", now, ttl)
			}
		})
	}
}

// During a rolling deployment, processes have different compressions. Each reads the configs of the
// others, by id and by reference.
func TestStore_reads_every_compression(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	all := []Compression{"", CompressionNone, CompressionS2, CompressionZstd}
	refs := make(map[Ref]string)
	for i, ofWriter := range all {
		ref := r.set(r.openStore(Options{Compression: ofWriter}), "id", fmt.Sprint(i, longText))
		refs[ref] = fmt.Sprintf("%q", fmt.Sprint(i, longText))
		for _, ofReader := range all {
			reader := r.openStore(Options{Compression: ofReader, Keys: ringWithIDs(t, "a")})
			r.wantConfig(reader, ID("id"), refs[ref])
			for ref, want := range refs {
				r.wantConfig(reader, ref.Key(), want)
			}
		}
	}
	// A different compression alone does not cause a rewrite.
	before := r.raw("id")
	r.set(r.openStore(Options{Compression: CompressionS2}), "id", fmt.Sprint(3, longText))
	if r.raw("id") != before {
		t.Fatal("rewrote an unchanged config with another compression")
	}
}

// An attacker without the key writes a value where the store keeps a previous version. The store
// must not encrypt it, and must replace it.
func TestStore_replaces_a_forged_previous_version(t *testing.T) {
	t.Parallel()
	ring := ringWithIDs(t, "k", "old")
	strict := Options{Keys: ring, RequireEncryption: true}
	lenient := Options{Keys: ring}

	const content = `"A"` // of the real previous version
	forged := func(digestOf, payload string) envelope.Value {
		return envelope.Value{Sum: sha256.Sum256([]byte(digestOf)), TTL: 1000 * time.Hour, Workflow: "attacker", Payload: []byte(payload)}
	}
	earlier := envelope.Value{Sum: sha256.Sum256([]byte("4")), TTL: time.Hour, Workflow: "wf", Payload: []byte("4")}
	for name, test := range map[string]struct {
		o           Options
		planted     envelope.Value
		encryptedBy *KeyRing
	}{
		"other content":           {o: strict, planted: forged("1", "1")},
		"other workflow":          {o: strict, planted: forged(content, "1")},
		"another key":             {o: strict, planted: forged(content, "1"), encryptedBy: ringOf(t, otherKeyWithID("k"))},
		"earlier content":         {o: strict, planted: earlier, encryptedBy: ringWithIDs(t, "old")},
		"encryption not required": {o: lenient, planted: forged(content, content)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRawRedis(t)
			s := r.openStore(test.o)
			own := r.set(s, "a", "A")
			previous := "a@" + string(own.Digest)
			r.setRaw(previous, string(test.planted.Encode(envelope.Envelope{Keys: test.encryptedBy.ring()}, "a")))

			r.set(s, "a", "B")

			r.wantConfig(s, own.Key(), content)
			config, err := r.openStore(strict).Get(t.Context(), own.Key())
			if err != nil || config.Workflow != "wf" {
				t.Errorf("got the workflow %q, %v; want wf", config.Workflow, err)
			}
			r.setRaw("a", r.raw(previous)) // encrypted bytes are valid under the same id
			r.wantConfig(s, ID("a"), content)
		})
	}
}

func TestStore_uses_rotated_keys_immediately(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	ring := ringWithIDs(t, "one")
	s := r.openStore(Options{Keys: ring})
	type uses struct{ encrypted, decrypted float64 }
	wantUses := func(id string, want uses) {
		t.Helper()
		got := uses{
			encrypted: testutil.ToFloat64(s.metrics.KeyUses.WithLabelValues(id, telemetry.Encrypted)),
			decrypted: testutil.ToFloat64(s.metrics.KeyUses.WithLabelValues(id, telemetry.Decrypted)),
		}
		if got != want {
			t.Errorf("key %s: got %+v; want %+v", id, got, want)
		}
	}
	if got := testutil.CollectAndCount(s.metrics.KeyUses); got != 3 { // they start at 0
		t.Errorf("got %d series of key uses; want 3, one of them for plain text", got)
	}
	ref := r.set(s, "id", 1)
	wantUses("one", uses{encrypted: 1, decrypted: 0})

	two := testKey("two")
	must(t, ring.Replace(two, testKey("one")))
	clear(two.Key) // the ring has a copy
	err := ring.Replace(testKey("three"), EncryptionKey{ID: "short"})
	if !errors.Is(err, ErrInvalidOptions) || !slices.Equal(ring.IDs(), []string{"two", "one"}) {
		t.Errorf("invalid key: got %v and the ids %v; want ErrInvalidOptions and no change", err, ring.IDs())
	}
	r.wantConfig(s, ref.Key(), "1")
	wantUses("one", uses{encrypted: 1, decrypted: 1})
	wantUses("two", uses{encrypted: 0, decrypted: 0})

	before := r.raw("id")
	r.set(s, "id", 1) // the same content, encrypted with an old key
	after := r.raw("id")
	if !strings.Contains(before, "one") || !strings.Contains(after, "two") {
		t.Fatalf("got %q, then %q; want the key ids one, then two", before, after)
	}
	r.set(s, "id", 1)
	if r.raw("id") != after {
		t.Fatal("rewrote a config that was encrypted with the newest key")
	}

	must(t, ring.Replace(testKey("two")))
	r.wantConfig(r.openStore(Options{Keys: ring}), ref.Key(), "1")
	if keys := r.server.Keys(); len(keys) != 2 {
		t.Fatalf("got the keys %v; want no previous version of unchanged content", keys)
	}
}

func TestSession_rejects_an_encrypted_value_that_was_copied(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	all := newSessions(t, newClient(t, server), Options{Keys: ringWithIDs(t, "a")})
	own, other := openSession(t, all, "own"), openSession(t, all, "other")
	if err := own.Set(t.Context(), "role", "admin"); err != nil {
		t.Fatal(err)
	}
	sealed := server.HGet(own.key, "role")
	server.HSet(other.key, "role", sealed)
	server.HSet(own.key, "name", sealed)
	wantError(t, "in another session", errorOf(other.Get(t.Context(), "role")), ErrCorrupt)
	wantError(t, "under another name", errorOf(own.Get(t.Context(), "name")), ErrCorrupt)
}

func TestCache_ignores_an_encrypted_state_that_was_copied_with_its_guard(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.Keys = ringWithIDs(t, "k1")
	server, r := newServer(t), newRows("a", "b")
	r.write("b")
	c := cacheOf(t, newClient(t, server), CacheOptions[parts]{Load: r.load}, o)
	must(t, errorOf(c.Get(t.Context(), "b")))
	for _, prefix := range []string{"temporal-redis:state:workflow:", "temporal-redis:guard:workflow:"} {
		value, err := server.Get(prefix + "{b}")
		must(t, err)
		must(t, server.Set(prefix+"{a}", value))
	}
	r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
}
