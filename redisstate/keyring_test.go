package redisstate

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

// testKey returns an encryption key derived from its id.
func testKey(id string) EncryptionKey {
	return EncryptionKey{ID: id, Key: bytes.Repeat([]byte(id + "-0123456789abcdef")[:16], 2)}
}

// otherKeyWithID returns another key with the same id as testKey(id).
func otherKeyWithID(id string) EncryptionKey {
	k := testKey(id)
	k.Key[0] ^= 1
	return k
}

func ringWithIDs(tb testing.TB, ids ...string) *KeyRing {
	tb.Helper()
	keys := make([]EncryptionKey, len(ids))
	for i, id := range ids {
		keys[i] = testKey(id)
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

func TestKeyRing_rejects_invalid_keys(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string][]EncryptionKey{
		"none":            nil,
		"no id":           {{Key: testKey("a").Key}},
		"a long id":       {{ID: strings.Repeat("x", 33), Key: testKey("a").Key}},
		"an id with a :":  {{ID: "a:b", Key: testKey("a").Key}},
		"an id in UTF-8":  {{ID: "ä", Key: testKey("a").Key}},
		"a short key":     {{ID: "a", Key: make([]byte, 16)}},
		"a long key":      {{ID: "a", Key: make([]byte, 33)}},
		"the same id":     {testKey("a"), testKey("b"), otherKeyWithID("a")},
		"one good of two": {testKey("a"), {ID: "b"}},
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
	for _, v := range []any{
		ring, struct{ Ring *KeyRing }{ring}, struct{ hidden *KeyRing }{ring}, o,
		k, &k, []EncryptionKey{k}, map[string]any{"k": k},
	} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
			shown = append(shown, fmt.Sprintf(verb, v))
		}
		if text, err := json.Marshal(v); err == nil {
			shown = append(shown, string(text))
		}
	}
	shown = append(shown, log.String(), ring.String(), ring.GoString(), k.String(), k.GoString(),
		EncryptionKey{ID: canary + "=", Key: nil}.String())
	formsOfTheSecret := []string{
		canary, fmt.Sprintf("%x", canary), fmt.Sprintf("%X", canary), base64.StdEncoding.EncodeToString([]byte(canary)),
		fmt.Sprintf("%d", k.Key), fmt.Sprintf("%#v", k.Key),
	}
	named := 0
	for _, text := range shown {
		for _, form := range formsOfTheSecret {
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
	a, b := encoded(testKey("a")), encoded(testKey("b"))
	for name, text := range map[string]string{
		"list":           a + "," + b,
		"spaces":         " " + a + " , " + b + " ,",
		"lines":          "# newest first, as in the list\n" + a + "\n\n" + b + "\n",
		"Windows' lines": a + "\r\n" + b + "\r\n",
		"no padding":     strings.TrimRight(a, "=") + "," + strings.TrimRight(b, "="),
	} {
		keys, err := ParseEncryptionKeys(text)
		if err != nil || len(keys) != 2 || keys[0].ID != "a" || !bytes.Equal(keys[1].Key, testKey("b").Key) {
			t.Errorf("%s: got %v, %v; want the keys a and b", name, keys, err)
		}
	}
}

func TestParseEncryptionKeys_errors_contain_no_key(t *testing.T) {
	t.Parallel()
	secret := base64.StdEncoding.EncodeToString(testKey("secret").Key)
	for name, text := range map[string]string{
		"empty":        "",
		"comments":     "# " + secret,
		"no id":        secret,
		"an empty id":  ":" + secret,
		"swapped":      secret + ":a",
		"short":        "a:" + secret[:20],
		"not base64":   "a:" + secret[:30] + "!" + secret[31:],
		"one good one": encoded(testKey("a")) + ",b:" + secret[:20],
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
