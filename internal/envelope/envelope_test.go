package envelope

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

func TestSeal_round_trip(t *testing.T) {
	t.Parallel()
	for name, e := range map[string]Envelope{
		"plain":     {},
		"s2":        {Compression: S2},
		"zstd":      {Compression: Zstd},
		"encrypted": {Keys: ring(key(t, "a"))},
		"both":      {Keys: ring(key(t, "a")), Compression: Zstd, Required: true},
	} {
		for _, plain := range []string{"", "x", strings.Repeat("hello ", 1000), string(make([]byte, minLimit+1))} {
			raw := e.Seal("metadata", "id", []byte(plain))
			got, err := e.Open("metadata", "id", raw)
			if err != nil || string(got) != plain {
				t.Errorf("%s: got %d bytes for %d, %v", name, len(got), len(plain), err)
			}
			if e.Keys != nil && len(plain) > 1 && bytes.Contains(raw, []byte(plain[:min(len(plain), 100)])) {
				t.Errorf("%s: stored in clear: %q", name, raw[:100])
			}
		}
	}
}

func TestSeal_zero_value_reads_unencrypted_values(t *testing.T) {
	t.Parallel()
	for _, e := range []Envelope{{}, {Compression: S2}, {Compression: Zstd}} {
		raw := e.Seal("metadata", "id", []byte(strings.Repeat("x", 500)))
		if got, err := (Envelope{}).Open("metadata", "id", raw); err != nil || len(got) != 500 {
			t.Errorf("%s: got %q, %v; want 500 bytes", e.Compression, got, err)
		}
	}
	raw := Envelope{Keys: ring(key(t, "k-7"))}.Seal("metadata", "id", []byte("x"))
	if _, err := (Envelope{}).Open("metadata", "id", raw); !errors.Is(err, ErrUnknownKey) || !strings.Contains(err.Error(), "k-7") {
		t.Errorf("got %v; want ErrUnknownKey that names the key", err)
	}
}

// Other releases read this format, so these bytes must never change.
func TestSeal_format_never_changes(t *testing.T) {
	t.Parallel()
	if got := (Envelope{}).Seal("metadata", "id", []byte("x")); !bytes.Equal(got, []byte{1, 0, 'x'}) {
		t.Fatalf("got %x; want 010078", got)
	}
	raw := Envelope{Keys: ring(key(t, "a"))}.Seal("metadata", "id", []byte("x"))
	if want := []byte{1, flagEncrypted, 1, 'a'}; !bytes.HasPrefix(raw, want) || len(raw) != len(want)+4+nonceBytes+len("x")+tagBytes {
		t.Fatalf("got %x; want the header %x", raw, want)
	}
}

func TestEnvelope_is_bound_to_its_family_and_id(t *testing.T) {
	t.Parallel()
	e := Envelope{Keys: ring(key(t, "a"), key(t, "b"))}
	raw := e.Seal("metadata", "one", []byte("secret"))
	for _, other := range []struct{ family, id string }{
		{"metadata", "two"}, {"session", "one"}, {"metadata", "on"}, {"metadata", "one\x00"},
		{"metadataone", ""}, {"", "metadataone"}, {"metadat", "aone"},
	} {
		if got, err := e.Open(other.family, other.id, raw); !errors.Is(err, ErrCorrupt) {
			t.Errorf("as %q: got %q, %v; want ErrCorrupt", other, got, err)
		}
	}
}

func TestEnvelope_detects_every_changed_byte(t *testing.T) {
	t.Parallel()
	e := Envelope{Keys: ring(key(t, "a")), Compression: Zstd}
	raw := e.Seal("metadata", "id", []byte(strings.Repeat("secret ", 20)))
	for at := range raw {
		for _, bit := range []byte{1, 0x80} {
			bad := bytes.Clone(raw)
			bad[at] ^= bit
			if got, err := e.Open("metadata", "id", bad); err == nil {
				t.Errorf("byte %d changed: got %q; want an error", at, got)
			}
		}
		if got, err := e.Open("metadata", "id", raw[:at]); err == nil {
			t.Errorf("truncated at %d: got %q; want an error", at, got)
		}
	}
}

func TestEnvelope_distinguishes_a_missing_key_a_wrong_key_and_damage(t *testing.T) {
	t.Parallel()
	raw := Envelope{Keys: ring(key(t, "new"), key(t, "old"))}.Seal("metadata", "id", []byte("secret"))
	for name, test := range map[string]struct {
		ring *Ring
		want error
		text string
	}{
		"no ring":     {nil, ErrUnknownKey, `"new"`},
		"missing key": {ring(key(t, "old")), ErrUnknownKey, `"new"`},
		"wrong key":   {ring(otherKeyWithID(t, "new")), ErrUnknownKey, "a different key"},
	} {
		_, err := (Envelope{Keys: test.ring}).Open("metadata", "id", raw)
		if !errors.Is(err, test.want) || errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), test.text) {
			t.Errorf("%s: got %v; want %v with %s", name, err, test.want, test.text)
		}
	}
	raw[len(raw)-1] ^= 1
	if _, err := (Envelope{Keys: ring(key(t, "new"))}).Open("metadata", "id", raw); !errors.Is(err, ErrCorrupt) || errors.Is(err, ErrUnknownKey) {
		t.Errorf("damaged: got %v; want ErrCorrupt", err)
	}
}

func TestEnvelope_encrypts_with_the_newest_key_and_decrypts_with_all(t *testing.T) {
	t.Parallel()
	one, two := key(t, "one"), key(t, "two")
	e := Envelope{Keys: ring(one)}
	first := e.Seal("metadata", "id", []byte("x"))
	_ = e.Keys.Set([]*Key{two, one})
	second := e.Seal("metadata", "id", []byte("x"))
	if !bytes.Contains(first, []byte("one")) || !bytes.Contains(second, []byte("two")) {
		t.Fatalf("got %q and %q; want the key ids one and two", first, second)
	}
	for _, raw := range [][]byte{first, second} {
		if got, err := e.Open("metadata", "id", raw); err != nil || string(got) != "x" {
			t.Fatalf("got %q, %v; want x", got, err)
		}
	}
	_ = e.Keys.Set([]*Key{two})
	if _, err := e.Open("metadata", "id", first); !errors.Is(err, ErrUnknownKey) {
		t.Fatalf("got %v after the key was removed; want ErrUnknownKey", err)
	}
}

func TestEnvelope_never_repeats_a_nonce(t *testing.T) {
	t.Parallel()
	e := Envelope{Keys: ring(key(t, "a"))}
	nonceAt := formatBytes + len(e.Keys.newest().mark)
	seen := make(map[string]bool)
	for range 1000 {
		raw := e.Seal("metadata", "id", []byte("x"))
		nonce := string(raw[nonceAt : nonceAt+nonceBytes])
		if seen[nonce] {
			t.Fatal("a nonce was used twice")
		}
		seen[nonce] = true
	}
}

func TestEnvelope_rejects_unencrypted_values_if_encryption_is_required(t *testing.T) {
	t.Parallel()
	e := Envelope{Keys: ring(key(t, "a"))}
	plain := Envelope{}.Seal("metadata", "id", []byte("planted"))
	if got, err := e.Open("metadata", "id", plain); err != nil || string(got) != "planted" {
		t.Fatalf("got %q, %v; want planted", got, err)
	}
	e.Required = true
	if got, err := e.Open("metadata", "id", plain); !errors.Is(err, ErrNotEncrypted) {
		t.Fatalf("got %q, %v; want ErrNotEncrypted", got, err)
	}
}
