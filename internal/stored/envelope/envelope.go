// Package envelope encodes values for Redis and decodes them: it compresses, then encrypts,
// and binds encrypted values to their key in Redis.
//
// A reader that does not know a format returns an error and does not guess. Decompressing a
// value takes no more memory than Envelope.Limit allows. Errors contain neither values nor
// encryption keys.
//
// # Stored bytes, version 1
//
// Every later version has to read them. value.go and compress.go have the rules for later versions.
//
//	config      version (1 byte), flags (1), SHA-256 of the canonical JSON (32), time to live in ms
//	            (uvarint), workflow id (uvarint length, bytes), body: the JSON, compressed, then
//	            encrypted
//	others      version, flags, body
//	flags       1 S2, 2 Zstandard, 4 dictionary, 8 encrypted
//	compressed  dictionary id (1, only with flag 4), plain size (uvarint), S2 block or Zstandard frame
//	encrypted   key id (1 byte length, bytes), check bytes of the key (4), random nonce (12),
//	            AES-256-GCM with its tag (16)
//
// "Others" are metadata, whose body begins with the time to live in ms (uvarint), session values, and
// cached states, whose body begins with the guard, the host's version and a colon.
package envelope

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Errors about stored values, for errors.Is. Package redisstate exports and explains them.
var (
	ErrCorrupt      = errors.New("stored value is corrupt")
	ErrNewerFormat  = errors.New("stored value was written by a newer release in a format unknown here; upgrade this process")
	ErrUnknownKey   = errors.New("encrypted under a key that this process does not have")
	ErrNotEncrypted = errors.New("not encrypted, which Options.RequireEncryption refuses; save it again")
	ErrTooLarge     = errors.New("value is too large")
)

// Envelope holds the settings for encoding and decoding. The zero value neither compresses
// nor encrypts, and decodes all values that need no key. It is safe for concurrent use.
type Envelope struct {
	Compression string                 // S2 or Zstd; anything else is none
	Keys        *Ring                  // may be nil
	Required    bool                   // reject values that are not encrypted
	Limit       int                    // largest decompressed size in bytes; below 1 MiB it counts as 1 MiB
	Uses        *prometheus.CounterVec // counts uses of keys; may be nil
}

func (e Envelope) newest() *Key {
	if keys := e.Keys.Keys(); len(keys) > 0 {
		return keys[0]
	}
	return nil
}

// find returns the key that a body was encrypted under, and the rest of the body. Errors wrap ErrUnknownKey
// or ErrCorrupt.
func (e Envelope) find(body []byte) (*Key, []byte, error) {
	for _, k := range e.Keys.Keys() {
		if sealed, ok := bytes.CutPrefix(body, k.mark); ok {
			return k, sealed, nil
		}
	}
	id := ""
	if len(body) > 0 && len(body) > int(body[0]) {
		id = string(body[1:][:body[0]])
	}
	if !ValidKeyID(id) {
		return nil, nil, fmt.Errorf("%w: its encryption is unreadable", ErrCorrupt)
	}
	if slices.ContainsFunc(e.Keys.Keys(), func(k *Key) bool { return k.ID == id }) {
		return nil, nil, fmt.Errorf("%w: the key ring has another key under the id %q", ErrUnknownKey, id)
	}
	return nil, nil, fmt.Errorf("%w: add the key with the id %q to Options.Keys (REDIS_ENCRYPTION_KEYS)", ErrUnknownKey, id)
}

func (e Envelope) used(key *Key, how string) {
	if e.Uses != nil {
		e.Uses.WithLabelValues(key.ID, how).Inc()
	}
}

// minLimit lets processes with a small MaxConfigBytes read what others saved.
const minLimit = 1 << 20

func (e Envelope) bound() int { return max(e.Limit, minLimit) }

// The additional authenticated data of an encrypted body are a label, the key family, the id and the key id, each
// preceded by its length, and everything before the body. So decryption fails if a value was
// moved to another id or family, or if its version, flags, digest, time to live or workflow
// were changed.
const (
	sealLabel    = "temporal-redis 1"
	nonceBytes   = 12
	tagBytes     = 16
	maxSealBytes = 1 + MaxKeyID + checkBytes + nonceBytes + tagBytes
)

// wrap compresses and encrypts plain and appends it to head, which contains everything
// before the body. It sets the flags in head.
func (e Envelope) wrap(head []byte, family, id string, plain []byte) []byte {
	body, flags := compress(e.Compression, plain, e.bound())
	head[flagsAt] |= flags
	key := e.newest()
	if key == nil {
		return append(head, body...)
	}
	head[flagsAt] |= flagSealed
	bindings := key.bindings(head, family, id)
	e.used(key, telemetry.Encrypted)
	return key.aead.Seal(append(head, key.mark...), nil, body, bindings) //nolint:gosec // G407: this AEAD makes a random nonce itself and takes none
}

// unwrap decrypts and decompresses a body.
func (e Envelope) unwrap(head, body []byte, family, id string) ([]byte, error) {
	if head[flagsAt]&flagSealed != 0 {
		var err error
		body, err = e.decrypt(head, body, family, id)
		if err != nil {
			return nil, err
		}
	} else if e.Required {
		return nil, ErrNotEncrypted
	}
	return decompress(head[flagsAt], body, e.bound())
}

// decrypt decrypts a body. Errors wrap ErrUnknownKey or ErrCorrupt.
func (e Envelope) decrypt(head, body []byte, family, id string) ([]byte, error) {
	key, sealed, err := e.find(body)
	if err != nil {
		return nil, err
	}
	plain, err := key.aead.Open(nil, nil, sealed, key.bindings(head, family, id))
	if err != nil {
		return nil, fmt.Errorf("%w: it was changed, or moved here from another key", ErrCorrupt)
	}
	e.used(key, telemetry.Decrypted)
	return plain, nil
}

// Current reports whether a stored value is encrypted as a new one would be: under the
// newest key, or not at all if there is none.
func (e Envelope) Current(v Value) bool {
	key := e.newest()
	if v.head[flagsAt]&flagSealed == 0 {
		return key == nil
	}
	return key != nil && bytes.HasPrefix(v.body, key.mark)
}
