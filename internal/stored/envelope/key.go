package envelope

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"regexp"
	"sync/atomic"
)

const (
	// KeyBytes is the length of a key: AES-256.
	KeyBytes = 32
	// MaxKeyID is the greatest length of a key's id in bytes.
	MaxKeyID = 32

	checkBytes = 4
)

// Key is an encryption key.
type Key struct {
	ID string // stored values contain it
	// mark begins the values that the key encrypted. It has the id, and check bytes that distinguish keys
	// with the same id. A process that has the wrong key can thus say so, and does not report a corrupt value.
	mark []byte
	aead cipher.AEAD
}

// NewKey makes a key from its id and secret. Errors contain no key material.
func NewKey(id string, secret []byte) (*Key, error) {
	if !ValidKeyID(id) {
		return nil, fmt.Errorf("its id cannot be used; use 1 to %d letters, digits and - . _", MaxKeyID)
	}
	if len(secret) != KeyBytes {
		return nil, fmt.Errorf("%q has %d bytes; use %d random ones", id, len(secret), KeyBytes)
	}
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("temporal-redis key check 1"))
	mark := append([]byte{byte(len(id))}, id...)
	aead := must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(secret))))
	return &Key{ID: id, mark: append(mark, mac.Sum(nil)[:checkBytes]...), aead: aead}, nil
}

// Ring holds the keys of Envelopes. They can be replaced at any time.
type Ring struct{ keys atomic.Pointer[[]*Key] }

// Set replaces all keys at once. The first, newest, one encrypts; all of them decrypt.
func (r *Ring) Set(keys []*Key) { r.keys.Store(&keys) }

// Keys returns the keys. A nil *Ring has none.
func (r *Ring) Keys() []*Key {
	if r == nil {
		return nil
	}
	if keys := r.keys.Load(); keys != nil {
		return *keys
	}
	return nil
}

var validKeyID = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// ValidKeyID reports whether a key may have this id.
func ValidKeyID(id string) bool { return len(id) <= MaxKeyID && validKeyID.MatchString(id) }

// bindings returns the additional authenticated data of a value encrypted with k.
func (k *Key) bindings(head []byte, family, id string) []byte {
	parts := [...]string{sealLabel, family, id, k.ID}
	out := make([]byte, 0, len(parts)*binary.MaxVarintLen16+len(sealLabel)+len(family)+len(id)+len(k.ID)+len(head))
	for _, part := range parts {
		out = binary.AppendUvarint(out, uint64(len(part)))
		out = append(out, part...)
	}
	return append(out, head...)
}
