package envelope

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

const (
	// KeyBytes is the length of a key: AES-256.
	KeyBytes = 32
	// MaxKeyID is the maximum length of a key's id in bytes.
	MaxKeyID = 32

	checkBytes = 4
)

// Key is an encryption key.
type Key struct {
	ID string // stored with each value that the key encrypts
	// mark starts each body that the key encrypted. It holds the id, and check bytes that
	// distinguish keys with the same id. So a process that has the wrong key can report that
	// instead of a corrupt value.
	mark []byte
	aead cipher.AEAD
}

// NewKey creates a key from its id and secret. Errors contain no key material.
func NewKey(id string, secret []byte) (*Key, error) {
	if !ValidKeyID(id) {
		return nil, fmt.Errorf("its id is invalid; use 1 to %d letters, digits and - . _", MaxKeyID)
	}
	if len(secret) != KeyBytes {
		return nil, fmt.Errorf("%q has %d bytes; use %d random bytes", id, len(secret), KeyBytes)
	}
	block := must(aes.NewCipher(secret))
	aead := must(cipher.NewGCMWithRandomNonce(block))
	return &Key{ID: strings.Clone(id), mark: markOf(id, secret), aead: aead}, nil
}

// markOf returns the length of the id, the id and the check bytes.
func markOf(id string, secret []byte) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("temporal-redis key check 1"))
	check := mac.Sum(nil)[:checkBytes]
	return slices.Concat([]byte{byte(len(id))}, []byte(id), check)
}

// NoKey is the entry of a Ring that stands for plain text. A real key may have the same id.
var NoKey = &Key{ID: "none"}

var errNoKeyWhileRequired = errors.New(`the entry "none" of the encryption keys cannot be combined with RequireEncryption; remove one of them`)

// Ring holds the keys of Envelopes. They can be replaced at any time.
type Ring struct {
	keys atomic.Pointer[[]*Key]

	mu         sync.Mutex // held to change keys or isRequired
	isRequired bool
}

// Set atomically replaces all keys. The first (newest) key encrypts; all of them decrypt. After Require, NoKey is an error.
func (r *Ring) Set(keys []*Key) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isRequired && slices.Contains(keys, NoKey) {
		return errNoKeyWhileRequired
	}
	r.keys.Store(&keys)
	return nil
}

// Require makes all later calls of Set reject NoKey. It returns an error if the ring already contains NoKey.
func (r *Ring) Require() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.Keys(), NoKey) {
		return errNoKeyWhileRequired
	}
	r.isRequired = true
	return nil
}

// Encrypts reports whether new values are encrypted.
func (r *Ring) Encrypts() bool { return r.newest() != nil }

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

// newest returns the key that encrypts, or nil if there is none.
func (r *Ring) newest() *Key {
	if keys := r.Keys(); len(keys) > 0 && keys[0] != NoKey {
		return keys[0]
	}
	return nil
}

var validKeyID = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// ValidKeyID reports whether a key may have this id.
func ValidKeyID(id string) bool { return len(id) <= MaxKeyID && validKeyID.MatchString(id) }
