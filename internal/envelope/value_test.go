package envelope

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"math"
	"strings"
	"testing"
	"time"
)

func TestValue_round_trip(t *testing.T) {
	t.Parallel()
	for _, v := range []Value{
		{Payload: []byte(`{}`), TTL: time.Millisecond},
		{Payload: []byte(`"x"`), TTL: 24 * time.Hour, Workflow: "wf"},
		{
			Payload:  bytes.Repeat([]byte("1"), 100_000),
			TTL:      time.Duration(math.MaxInt64).Truncate(time.Millisecond),
			Workflow: strings.Repeat("w", 1024),
		},
	} {
		v.Sum = sha256.Sum256(v.Payload)
		got, err := opened(v.Encode(Envelope{}, "a"), Envelope{}, "a")
		if err != nil || !sameValue(got, v) {
			t.Errorf("got TTL %v, %v; want %v and equal content", got.TTL, err, v.TTL)
		}
	}
}

// Other releases read this format, so these bytes must never change.
func TestValue_format_never_changes(t *testing.T) {
	t.Parallel()
	payload := []byte(`{"a":1}`)
	v := Value{Sum: sha256.Sum256(payload), TTL: 24 * time.Hour, Workflow: "wf", Payload: payload}
	const want = "0100" + // version and flags
		"015abd7f5cc57a2dd94b7590f04ad8084273905ee33ec5cebeae62276a97f862" + // digest
		"80b89929" + // TTL
		"027766" + // workflow
		"7b2261223a317d" // body
	if got := hex.EncodeToString(v.Encode(Envelope{}, "a")); got != want {
		t.Fatalf("got %s; want %s", got, want)
	}
}

func TestValidSum_accepts_only_what_String_returns(t *testing.T) {
	t.Parallel()
	s := Sum(sha256.Sum256([]byte("x")))
	if !ValidSum(s.String()) {
		t.Errorf("%s: got false", s)
	}
	for _, bad := range []string{"", "sha256:", s.String()[:70], s.String() + "0", "md5:" + s.String()[7:], strings.ToUpper(s.String())} {
		if ValidSum(bad) {
			t.Errorf("%s: got true", bad)
		}
	}
}

func fixedKey(tb testing.TB, id string) *Key {
	return keyWithSecret(tb, id, bytes.Repeat([]byte("k"), 32))
}

// To print new values: go test ./internal/envelope -run Encrypted_formats -v
const (
	sealedConfig = "01082bfd14f43d17fc7cea24e0917a8879b4b2f880b8baeec1b9d90fbaad655e71bd80dddb0102776607323032362d3033a9cd1fc7" +
		"a118c3023f37a1c7a2cbfab111bd29d66cbd3cd4006481fdddfd142f432d8f7bcf4620"
	sealedBlob = "010807323032362d3033a9cd1fc72c5fbe9d6bab8c42b4bb74d2033c2be2e5aa0e37c459af7ff4eb36d27ab164981933a0"
)

// Earlier releases stored these bytes, so they must always be readable.
func TestEncrypted_formats_stay_readable(t *testing.T) {
	t.Parallel()
	e := Envelope{Keys: ring(fixedKey(t, "2026-03"))}
	fresh := Value{Sum: sha256.Sum256([]byte(`{"n":1}`)), TTL: time.Hour, Workflow: "wf", Payload: []byte(`{"n":1}`)}
	t.Logf("config %x", fresh.Encode(e, "a/b"))
	t.Logf("blob %x", e.Seal("session", "run/name", []byte(`{"n":1}`)))
	raw, err := hex.DecodeString(sealedConfig)
	if err != nil {
		t.Fatal(err)
	}
	v, err := opened(raw, e, "a/b")
	if err != nil || string(v.Payload) != `{"n":1}` || v.Workflow != "wf" || v.TTL != time.Hour {
		t.Errorf("config: got %+v, %v", v, err)
	}
	raw, err = hex.DecodeString(sealedBlob)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := e.Open("session", "run/name", raw); err != nil || string(got) != `{"n":1}` {
		t.Errorf("blob: got %s, %v", got, err)
	}
}

// The encryption covers the id of the key. So a value cannot be decrypted after that id was
// changed, even if the key is the same.
func TestEncrypted_values_are_bound_to_the_id_of_their_key(t *testing.T) {
	t.Parallel()
	raw := Envelope{Keys: ring(fixedKey(t, "one"))}.Seal("metadata", "id", []byte("x"))
	moved := []byte(strings.Replace(string(raw), "one", "two", 1))
	both := Envelope{Keys: ring(fixedKey(t, "two"), fixedKey(t, "one"))}
	if got, err := both.Open("metadata", "id", raw); err != nil || string(got) != "x" {
		t.Errorf("got %q, %v; want x", got, err)
	}
	if got, err := both.Open("metadata", "id", moved); !errors.Is(err, ErrCorrupt) {
		t.Errorf("after the key's id changed: got %q, %v; want ErrCorrupt", got, err)
	}
}
