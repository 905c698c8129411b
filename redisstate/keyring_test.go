package redisstate

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// key returns an encryption key derived from its id.
func key(id string) EncryptionKey {
	return EncryptionKey{ID: id, Key: bytes.Repeat([]byte(id + "-0123456789abcdef")[:16], 2)}
}

// sameID returns another key with the same id as key(id).
func sameID(id string) EncryptionKey {
	k := key(id)
	k.Key[0] ^= 1
	return k
}

func mustRing(tb testing.TB, ids ...string) *KeyRing {
	tb.Helper()
	keys := make([]EncryptionKey, len(ids))
	for i, id := range ids {
		keys[i] = key(id)
	}
	return ringOf(tb, keys...)
}

func ringOf(tb testing.TB, keys ...EncryptionKey) *KeyRing {
	tb.Helper()
	ring, err := NewKeyRing(keys...)
	if err != nil {
		tb.Fatal(err)
	}
	return ring
}

func TestKeyRing_refuses_invalid_keys(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string][]EncryptionKey{
		"none":            nil,
		"no id":           {{Key: key("a").Key}},
		"a long id":       {{ID: strings.Repeat("x", 33), Key: key("a").Key}},
		"an id with a :":  {{ID: "a:b", Key: key("a").Key}},
		"an id in UTF-8":  {{ID: "ä", Key: key("a").Key}},
		"a short key":     {{ID: "a", Key: make([]byte, 16)}},
		"a long key":      {{ID: "a", Key: make([]byte, 33)}},
		"the same id":     {key("a"), key("b"), sameID("a")},
		"one good of two": {key("a"), {ID: "b"}},
	} {
		ring, err := NewKeyRing(keys...)
		if !errors.Is(err, ErrInvalidOptions) || ring != nil {
			t.Errorf("%s: got %v, %v; want ErrInvalidOptions", name, ring, err)
		}
	}
}

// Printing a ring, a key or options shows only the ids of keys.
func TestKeyRing_prints_no_key(t *testing.T) {
	t.Parallel()
	const canary = "C4n4ry-s3cret-of-32-bytes-length"
	k := EncryptionKey{ID: "2026-03", Key: []byte(canary)}
	ring := ringOf(t, k)
	o := Options{Keys: ring}
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, nil))
	logger.Info("x", "ring", ring, "key", k, "options", o)
	slog.New(slog.NewJSONHandler(&log, nil)).Info("x", "ring", ring, "key", k)
	var shown []string
	for _, v := range []any{ring, k, &k, []EncryptionKey{k}, struct{ Ring *KeyRing }{ring}, o, map[string]any{"k": k}, struct{ hidden *KeyRing }{ring}} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
			shown = append(shown, fmt.Sprintf(verb, v))
		}
		if text, err := json.Marshal(v); err == nil {
			shown = append(shown, string(text))
		}
	}
	shown = append(shown, log.String(), ring.String(), ring.GoString(), k.String(), k.GoString(),
		EncryptionKey{ID: canary + "=", Key: nil}.String())
	forms := []string{
		canary, fmt.Sprintf("%x", canary), fmt.Sprintf("%X", canary), base64.StdEncoding.EncodeToString([]byte(canary)),
		fmt.Sprintf("%d", k.Key), fmt.Sprintf("%#v", k.Key),
	}
	named := 0
	for _, text := range shown {
		for _, form := range forms {
			if strings.Contains(text, strings.Trim(form, "[]=")) {
				t.Errorf("got the key in %s", text)
			}
		}
		if strings.Contains(text, "2026-03") {
			named++
		}
	}
	if named < 30 {
		t.Errorf("got %d texts with the id of the key; want at least 30 to check", named)
	}
}

func encoded(k EncryptionKey) string { return k.ID + ":" + base64.StdEncoding.EncodeToString(k.Key) }

func TestParseEncryptionKeys_reads_lists_and_lines(t *testing.T) {
	t.Parallel()
	a, b := encoded(key("a")), encoded(key("b"))
	for name, text := range map[string]string{
		"list":           a + "," + b,
		"spaces":         " " + a + " , " + b + " ,",
		"lines":          "# newest first, as in the list\n" + a + "\n\n" + b + "\n",
		"Windows' lines": a + "\r\n" + b + "\r\n",
		"no padding":     strings.TrimRight(a, "=") + "," + strings.TrimRight(b, "="),
	} {
		keys, err := ParseEncryptionKeys(text)
		if err != nil || len(keys) != 2 || keys[0].ID != "a" || !bytes.Equal(keys[1].Key, key("b").Key) {
			t.Errorf("%s: got %v, %v; want the keys a and b", name, keys, err)
		}
	}
}

func TestParseEncryptionKeys_errors_contain_no_key(t *testing.T) {
	t.Parallel()
	secret := base64.StdEncoding.EncodeToString(key("secret").Key)
	for name, text := range map[string]string{
		"empty":        "",
		"comments":     "# " + secret,
		"no id":        secret,
		"an empty id":  ":" + secret,
		"swapped":      secret + ":a",
		"short":        "a:" + secret[:20],
		"not base64":   "a:" + secret[:30] + "!" + secret[31:],
		"one good one": encoded(key("a")) + ",b:" + secret[:20],
	} {
		keys, err := ParseEncryptionKeys(text)
		if !errors.Is(err, ErrInvalidOptions) || keys != nil {
			t.Errorf("%s: got %v, %v; want ErrInvalidOptions", name, keys, err)
			continue
		}
		if strings.Contains(err.Error(), secret[:10]) {
			t.Errorf("%s: got the key in the error %v", name, err)
		}
	}
}

func TestStore_uses_rotated_keys_at_once(t *testing.T) {
	t.Parallel()
	v := newTestRedis(t)
	ring := mustRing(t, "one")
	s := v.open(Options{Keys: ring})
	wantUses := func(id string, encrypted, decrypted float64) {
		t.Helper()
		e := testutil.ToFloat64(s.metrics.KeyUses.WithLabelValues(id, telemetry.Encrypted))
		d := testutil.ToFloat64(s.metrics.KeyUses.WithLabelValues(id, telemetry.Decrypted))
		if e != encrypted || d != decrypted {
			t.Errorf("key %s: got %v encrypted and %v decrypted values; want %v and %v", id, e, d, encrypted, decrypted)
		}
	}
	if got := testutil.CollectAndCount(s.metrics.KeyUses); got != 2 { // they start at 0
		t.Errorf("got %d series of key uses; want 2", got)
	}
	ref := v.set(s, "id", 1)
	wantUses("one", 1, 0)
	two := key("two")
	if err := ring.Replace(two, key("one")); err != nil {
		t.Fatal(err)
	}
	clear(two.Key) // the ring has a copy
	if err := ring.Replace(key("three"), EncryptionKey{ID: "short"}); !errors.Is(err, ErrInvalidOptions) ||
		!slices.Equal(ring.IDs(), []string{"two", "one"}) {
		t.Errorf("invalid key: got %v and the ids %v; want ErrInvalidOptions and no change", err, ring.IDs())
	}
	v.wantConfig(s, ref.Key(), "1")
	wantUses("one", 1, 1)
	wantUses("two", 0, 0)
	before := v.raw("id")
	v.set(s, "id", 1) // the same content, encrypted with an old key
	after := v.raw("id")
	if !strings.Contains(before, "one") || !strings.Contains(after, "two") {
		t.Fatalf("got %q, then %q; want the key ids one, then two", before, after)
	}
	v.set(s, "id", 1)
	if v.raw("id") != after {
		t.Fatal("rewrote a config that was encrypted with the newest key")
	}
	if err := ring.Replace(key("two")); err != nil {
		t.Fatal(err)
	}
	v.wantConfig(v.open(Options{Keys: ring}), ref.Key(), "1")
	if keys := v.server.Keys(); len(keys) != 2 {
		t.Fatalf("got the keys %v; want no previous version of unchanged content", keys)
	}
}
