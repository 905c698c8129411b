package envelope

import (
	"bytes"
	"testing"
)

// key returns an encryption key derived from its id.
func key(tb testing.TB, id string) *Key { return keyWithSecret(tb, id, secretOf(id)) }

func secretOf(id string) []byte { return bytes.Repeat([]byte(id + "-0123456789abcdef")[:16], 2) }

// otherKeyWithID returns another key with the same id as key(tb, id).
func otherKeyWithID(tb testing.TB, id string) *Key {
	secret := secretOf(id)
	secret[0] ^= 1
	return keyWithSecret(tb, id, secret)
}

func keyWithSecret(tb testing.TB, id string, secret []byte) *Key {
	tb.Helper()
	k, err := NewKey(id, secret)
	if err != nil {
		tb.Fatal(err)
	}
	return k
}

// ring returns a Ring of keys, the newest first.
func ring(all ...*Key) *Ring {
	r := new(Ring)
	_ = r.Set(all)
	return r
}

// opened decodes, decrypts and decompresses a stored value.
func opened(raw []byte, e Envelope, id string) (Value, error) {
	v, err := DecodeHeader(raw)
	if err == nil {
		err = v.Open(e, id)
	}
	return v, err
}

func sameValue(a, b Value) bool {
	return a.Sum == b.Sum && a.TTL == b.TTL && a.Workflow == b.Workflow && bytes.Equal(a.Payload, b.Payload)
}
