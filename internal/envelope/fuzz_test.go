package envelope

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"testing"
	"time"
)

// FuzzDecodeValue decodes any bytes as a config. Decoding must not panic or exceed the
// memory limit. A config that it can read must survive being stored again.
func FuzzDecodeValue(f *testing.F) {
	own := ring(key(f, "a"))
	payload := []byte(`{"agent":{"id":"reviewer","instructions":"You are a careful analyst."},"id":"x","type":"basic"}`)
	v := Value{Sum: sha256.Sum256(payload), TTL: time.Hour, Workflow: "wf", Payload: payload}
	for _, e := range []Envelope{{}, {Compression: S2}, {Compression: Zstd}, {Keys: own}, {Keys: own, Compression: Zstd}} {
		good := v.Encode(e, "id")
		f.Add(good)
		for _, at := range []int{0, 1, 2, 33, 34, 38, 41, 42, 45, len(good) - 1} {
			bad := bytes.Clone(good)
			bad[at] ^= 0xff
			f.Add(bad)
			f.Add(good[:at])
		}
	}
	plain := v.Encode(Envelope{}, "id")
	f.Add(append(bytes.Clone(plain[:digestEnd]), bytes.Repeat([]byte{0xff}, 20)...))
	f.Fuzz(func(t *testing.T, raw []byte) {
		before := bytes.Clone(raw)
		got, err := DecodeHeader(raw)
		if err == nil {
			wantWithinBounds(t, raw, got)
			err = got.Open(Envelope{Keys: own}, "id")
		}
		if !bytes.Equal(raw, before) {
			t.Fatalf("decoding changed %x to %x", before, raw)
		}
		if err != nil {
			wantKnownError(t, raw, err)
			return
		}
		for _, e := range []Envelope{{}, {Keys: own, Compression: S2}} {
			again, err := opened(got.Encode(e, "id"), e, "id")
			if err != nil || !sameValue(again, got) {
				t.Fatalf("%x: stored again: got %+v, %v; want %+v", raw, again, err, got)
			}
		}
	})
}

// FuzzBlob decodes any bytes as a blob, and stores any bytes as one.
func FuzzBlob(f *testing.F) {
	own := ring(key(f, "a"))
	all := []Envelope{{}, {Compression: S2}, {Compression: Zstd}, {Keys: own}, {Keys: own, Compression: Zstd}}
	for _, e := range all {
		f.Add(e.Seal("metadata", "id", bytes.Repeat([]byte("a prompt of some length. "), 20)), "id")
	}
	f.Fuzz(func(t *testing.T, data []byte, id string) {
		reader := all[len(all)-1]
		if _, err := reader.Open("metadata", id, data); err != nil {
			wantKnownError(t, data, err)
		}
		for _, writer := range all {
			if got, err := reader.Open("metadata", id, writer.Seal("metadata", id, data)); err != nil || !bytes.Equal(got, data) {
				t.Fatalf("%x: got %x, %v", data, got, err)
			}
		}
	})
}

// wantWithinBounds checks that a decoded header is possible, and that decompressing its body stays
// within a limit.
func wantWithinBounds(t *testing.T, raw []byte, v Value) {
	t.Helper()
	if v.TTL < 0 || len(v.Workflow)+len(v.body) > len(raw) {
		t.Fatalf("%x: got the header %+v", raw, v)
	}
	flags := v.head[flagsAt]
	if flags&flagEncrypted != 0 || flags&(flagS2|flagZstd) == 0 {
		return
	}
	const limit = 4 << 10
	plain, _ := decompress(flags, v.body, limit)
	if cap(plain) > limit {
		t.Fatalf("%x: allocated %d bytes; want at most %d", raw, cap(plain), limit)
	}
}

func wantKnownError(t *testing.T, raw []byte, err error) {
	t.Helper()
	for _, known := range []error{ErrCorrupt, ErrNewerFormat, ErrUnknownKey, ErrTooLarge} {
		if errors.Is(err, known) {
			return
		}
	}
	t.Fatalf("%x: got %v; want a known error", raw, err)
}
