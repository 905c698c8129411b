package envelope

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

const (
	nonceBytes = 12
	tagBytes   = 16
	// maxEncryptionBytes is the most that encryption adds to a body.
	maxEncryptionBytes = 1 + MaxKeyID + checkBytes + nonceBytes + tagBytes
)

// UsesNewestKey reports whether a stored value is encrypted as a new one would be: under the
// newest key, or not at all if there is none.
func (e Envelope) UsesNewestKey(v Value) bool {
	encrypted := v.head[flagsAt]&flagEncrypted != 0
	key := e.Keys.newest()
	if key == nil {
		return !encrypted
	}
	return encrypted && bytes.HasPrefix(v.body, key.mark)
}

// encrypt appends the mark of the key and the encrypted body to head.
func (e Envelope) encrypt(key *Key, head, body []byte, family, id string) []byte {
	e.countUse(key, telemetry.Encrypted)
	authenticated := additionalData(key, head, family, id)
	out := append(head, key.mark...)
	return key.aead.Seal(out, nil, body, authenticated) //nolint:gosec // G407: this AEAD makes a random nonce itself and takes none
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
		return nil, fmt.Errorf("%w: it was changed, or moved here from another key", ErrCorrupt)
	}
	e.countUse(key, telemetry.Decrypted)
	return plain, nil
}

// keyOf returns the key that a body was encrypted under. Errors wrap ErrUnknownKey or ErrCorrupt.
func (e Envelope) keyOf(body []byte) (*Key, error) {
	keys := e.Keys.Keys()
	for _, key := range keys {
		if bytes.HasPrefix(body, key.mark) {
			return key, nil
		}
	}

	id := keyIDIn(body)
	if !ValidKeyID(id) {
		return nil, fmt.Errorf("%w: its encryption is unreadable", ErrCorrupt)
	}
	if slices.ContainsFunc(keys, func(key *Key) bool { return key.ID == id }) {
		return nil, fmt.Errorf("%w: the key ring has another key under the id %q", ErrUnknownKey, id)
	}
	return nil, fmt.Errorf("%w: add the key with the id %q to Options.Keys (REDIS_ENCRYPTION_KEYS)", ErrUnknownKey, id)
}

// keyIDIn returns the id with which an encrypted body begins, or "" if the body is too short.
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

// additionalData returns what the encryption authenticates beside the body: a label, the key family, the id and
// the key's id, each after its length, and then the head. So decryption fails if someone moved a value to
// another id or family, or changed its version, flags, digest, time to live or workflow.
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
