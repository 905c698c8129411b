// Package envelope encodes values for Redis and decodes them: it compresses, then encrypts,
// and binds encrypted values to their key in Redis.
//
// A reader that does not know a format returns an error instead of guessing. Decompressing a value
// takes no more memory than Envelope.Limit allows. Errors contain neither values nor encryption
// keys.
//
// # Stored bytes, version 1
//
// Every later version must be able to read them. format.go and compress.go have the rules for later versions.
//
//	config      version (1 byte), flags (1), SHA-256 of the canonical JSON (32), TTL in ms
//	            (uvarint), workflow id (uvarint length, bytes), body: the JSON, compressed, then
//	            encrypted
//	others      version, flags, body
//	flags       1 S2, 2 Zstandard, 4 dictionary, 8 encrypted
//	compressed  dictionary id (1, only with flag 4), plain size (uvarint), S2 block or Zstandard frame
//	encrypted   key id (1 byte length, bytes), check bytes of the key (4), random nonce (12),
//	            AES-256-GCM with its tag (16)
//
// "Others" are metadata, whose body starts with the TTL in ms (uvarint), session values, and cached
// states, whose body starts with the guard, the application's version and a colon.
package envelope

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Errors about stored values, for errors.Is. Package redisstate exports and explains them.
var (
	ErrCorrupt      = errors.New("stored value is corrupt")
	ErrNewerFormat  = errors.New("stored value was written by a newer release in an unknown format; upgrade this process")
	ErrUnknownKey   = errors.New("encrypted under a key that this process does not have")
	ErrNotEncrypted = errors.New("not encrypted, but Options.RequireEncryption is set; save it again")
	ErrTooLarge     = errors.New("value is too large")
)

// WhereOptionsAre ends each remedy that names a field of redisstate.Options.
const WhereOptionsAre = "; the plugin has these options in Options.Redis"

// Envelope holds the settings for encoding and decoding. The zero value neither compresses
// nor encrypts, and decodes all values that need no key. It is safe for concurrent use.
type Envelope struct {
	Compression string                 // S2 or Zstd; any other value turns compression off
	Keys        *Ring                  // may be nil
	Required    bool                   // reject values that are not encrypted
	Limit       int                    // largest decompressed size in bytes; below 1 MiB it counts as 1 MiB
	Uses        *prometheus.CounterVec // counts uses of keys; may be nil
}

// Seal encodes a value that is not a config: metadata, a session value or a cached state. If it
// encrypts, Open needs the same key family and id.
func (e Envelope) Seal(family, id string, plain []byte) []byte {
	head := make([]byte, formatBytes, formatBytes+maxEncryptionBytes+len(plain))
	head[versionAt] = formatVersion
	return e.appendBody(head, family, id, plain)
}

// Open is the inverse of Seal. The result may share memory with raw. Errors wrap
// ErrCorrupt, ErrNewerFormat, ErrUnknownKey, ErrNotEncrypted or ErrTooLarge.
func (e Envelope) Open(family, id string, raw []byte) ([]byte, error) {
	if err := checkFormat(raw, formatBytes); err != nil {
		return nil, err
	}
	head, body := raw[:formatBytes], raw[formatBytes:]
	return e.openBody(head, body, family, id)
}

// appendBody compresses and encrypts plain and appends it to head, which contains everything
// before the body. It sets the flags in head.
func (e Envelope) appendBody(head []byte, family, id string, plain []byte) []byte {
	body, flags := compress(e.Compression, plain, e.limit())
	head[flagsAt] |= flags
	key := e.Keys.newest()
	if key == nil {
		return append(head, body...)
	}
	head[flagsAt] |= flagEncrypted // set the flag first, because the encryption authenticates the flags
	return e.encrypt(key, head, body, family, id)
}

// openBody decrypts and decompresses a body.
func (e Envelope) openBody(head, body []byte, family, id string) ([]byte, error) {
	flags := head[flagsAt]
	if flags&flagEncrypted == 0 {
		if e.Keys != nil {
			e.countUse(NoKey, telemetry.ReadPlain)
		}
		if e.Required {
			return nil, ErrNotEncrypted
		}
		return decompress(flags, body, e.limit())
	}
	decrypted, err := e.decrypt(head, body, family, id)
	if err != nil {
		return nil, err
	}
	return decompress(flags, decrypted, e.limit())
}

// minLimit is the lowest limit on the decompressed size, in bytes. It lets a process with a small MaxConfigBytes read
// the larger values that other processes have saved.
const minLimit = 1 << 20

func (e Envelope) limit() int { return max(e.Limit, minLimit) }

const (
	nonceBytes = 12
	tagBytes   = 16
	// maxEncryptionBytes is the most that encryption adds to a body.
	maxEncryptionBytes = 1 + MaxKeyID + checkBytes + nonceBytes + tagBytes
)

// UsesNewestKey reports whether a stored value is encrypted as a new one would be: under the
// newest key, or not at all if there is none.
func (e Envelope) UsesNewestKey(v Value) bool {
	key := e.Keys.newest()
	if key == nil {
		return !v.IsEncrypted()
	}
	return v.IsEncrypted() && bytes.HasPrefix(v.body, key.mark)
}

// encrypt appends key.mark, which identifies the key, and the encrypted body to head.
func (e Envelope) encrypt(key *Key, head, body []byte, family, id string) []byte {
	e.countUse(key, telemetry.Encrypted)
	authenticated := additionalData(key, head, family, id)
	out := append(head, key.mark...)
	return key.aead.Seal(out, nil, body, authenticated) //nolint:gosec // this AEAD generates a random nonce itself and takes none
}

// decrypt decrypts a body. Errors wrap ErrUnknownKey or ErrCorrupt.
func (e Envelope) decrypt(head, body []byte, family, id string) ([]byte, error) {
	key, err := e.keyOf(body)
	if err != nil {
		return nil, err
	}
	ciphertext := body[len(key.mark):]
	plain, err := key.aead.Open(nil, nil, ciphertext, additionalData(key, head, family, id))
	if err != nil {
		return nil, fmt.Errorf("%w: it was modified, or copied from another Redis key", ErrCorrupt)
	}
	e.countUse(key, telemetry.Decrypted)
	return plain, nil
}

// keyOf returns the key that a body was encrypted under. Errors wrap ErrUnknownKey or ErrCorrupt.
func (e Envelope) keyOf(body []byte) (*Key, error) {
	keys := e.Keys.Keys()
	for _, key := range keys {
		if key != NoKey && bytes.HasPrefix(body, key.mark) {
			return key, nil
		}
	}

	id := keyIDIn(body)
	if !ValidKeyID(id) {
		return nil, fmt.Errorf("%w: its encryption header is malformed", ErrCorrupt)
	}
	if slices.ContainsFunc(keys, func(key *Key) bool { return key != NoKey && key.ID == id }) {
		return nil, fmt.Errorf("%w: the key ring has a different key with the id %q", ErrUnknownKey, id)
	}
	return nil, fmt.Errorf("%w: add the key with the id %q to Options.Keys (REDIS_ENCRYPTION_KEYS)"+WhereOptionsAre, ErrUnknownKey, id)
}

// keyIDIn returns the key id at the start of an encrypted body, or "" if the body is too short.
func keyIDIn(body []byte) string {
	if len(body) == 0 {
		return ""
	}
	length, rest := int(body[0]), body[1:]
	if length > len(rest) {
		return ""
	}
	return string(rest[:length])
}

// additionalData returns what the encryption authenticates in addition to the body: a label, the
// key family, the id and the key's id, each prefixed with its length, and then the head. So
// decryption fails if someone moved a value to another id or family, or changed its version, flags,
// digest, TTL or workflow.
func additionalData(key *Key, head []byte, family, id string) []byte {
	const label = "temporal-redis 1"
	parts := [...]string{label, family, id, key.ID}
	size := len(head)
	for _, part := range parts {
		size += binary.MaxVarintLen16 + len(part)
	}

	data := make([]byte, 0, size)
	for _, part := range parts {
		data = binary.AppendUvarint(data, uint64(len(part)))
		data = append(data, part...)
	}
	return append(data, head...)
}

func (e Envelope) countUse(key *Key, use string) {
	if e.Uses != nil {
		e.Uses.WithLabelValues(key.ID, use).Inc()
	}
}
