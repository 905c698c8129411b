package redisstate

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/environ"
)

// EncryptionKeyBytes is the length of a key: AES-256.
const EncryptionKeyBytes = envelope.KeyBytes

// MaxEncryptionKeyID is the maximum length of a key's id, in bytes.
const MaxEncryptionKeyID = envelope.MaxKeyID

// EncryptionKey is a key and its id. Printing, logging or marshaling it shows only the id.
//
// EncryptionKey{ID: "none"}, with a nil Key, stands for plain text: as the first entry of a [KeyRing], it leaves new
// values unencrypted. That lets you turn encryption on in a rolling deploy: give all processes the real key after
// "none", and then put it first. A ring that is used with [Options.RequireEncryption] rejects this entry.
type EncryptionKey struct {
	// ID identifies the key in stored values; it is not secret. 1 to 32 letters, digits and
	// - . _
	ID string
	// Key is the secret: 32 random bytes, for example from crypto/rand or
	// "openssl rand -base64 32". NewKeyRing copies it.
	Key []byte
}

// String returns the id.
func (k EncryptionKey) String() string { return "key " + shownID(k.ID) }

// GoString returns the id.
func (k EncryptionKey) GoString() string { return "redisstate.EncryptionKey(" + shownID(k.ID) + ")" }

// Format prints the id, whatever the verb.
func (k EncryptionKey) Format(f fmt.State, _ rune) { _, _ = f.Write([]byte(k.String())) }

// LogValue returns the id.
func (k EncryptionKey) LogValue() slog.Value { return slog.StringValue(k.String()) }

// MarshalJSON returns the id.
func (k EncryptionKey) MarshalJSON() ([]byte, error) { return json.Marshal(k.String()) }

// shownID hides a malformed id: someone may have passed the secret as the id.
func shownID(id string) string {
	if !envelope.ValidKeyID(id) {
		return "without a valid id"
	}
	return id
}

// KeyRing holds encryption keys. The first (newest) key encrypts new values, and all of them
// decrypt. Create one with [NewKeyRing]. It is safe for concurrent use, several stores may share it,
// and Replace changes its keys while they are in use. Printing, logging or marshaling it shows only
// the ids of its keys.
//
// Replace a key before it has encrypted 2³² values (NIST SP 800-38D), which takes 50 days at 1,000 writes a second.
//
// Encryption does not stop these attacks:
//
//   - Someone with write access to Redis can replace a config with an older encrypted value of the same id. A read by
//     [Ref] detects that, but a read by id returns the older value.
//   - If two namespaces share a key, a value that is copied from one to the other is accepted there.
//   - With [Options.Compression], someone who controls part of a config and sees its stored size can work out the rest.
type KeyRing envelope.Ring

// NewKeyRing creates a key ring with at least one key, newest first. Errors wrap [ErrInvalidOptions]
// and contain no key material.
func NewKeyRing(keys ...EncryptionKey) (*KeyRing, error) {
	r := new(KeyRing)
	if err := r.Replace(keys...); err != nil {
		return nil, err
	}
	return r, nil
}

// Replace atomically replaces all keys of the ring; pass them newest first. Operations in flight
// use either the old or the new keys. If it returns an error the ring is unchanged. Errors wrap
// ErrInvalidOptions and contain no key material.
//
// To rotate keys, first add the new key after the old one in every process. Then put it first
// everywhere. Remove the old one when no stored value needs it. Values keep their key until they are
// saved again, and both reads and open workflows extend their TTLs. docs/security.md#key-rotation has
// the checks.
func (r *KeyRing) Replace(keys ...EncryptionKey) error {
	if len(keys) == 0 {
		return invalid("a key ring needs at least one key")
	}
	var errs []error
	taken := make(map[string]bool, len(keys))
	fresh := make([]*envelope.Key, 0, len(keys))
	for i, k := range keys {
		key, err := envelope.NewKey(k.ID, k.Key)
		switch {
		case k.ID == envelope.NoKey.ID && k.Key == nil:
			if slices.Contains(fresh, envelope.NoKey) {
				errs = append(errs, invalid("encryption key %d of %d: the entry %q is used twice; remove one", i+1, len(keys), k.ID))
			}
			fresh = append(fresh, envelope.NoKey)
		case err != nil:
			errs = append(errs, invalid("encryption key %d of %d: %w", i+1, len(keys), err))
		case taken[key.ID]:
			errs = append(errs, invalid("encryption key %d of %d: the id %q is used twice; give each key a unique id", i+1, len(keys), key.ID))
		default:
			taken[key.ID] = true
			fresh = append(fresh, key)
		}
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	if err := r.ring().Set(fresh); err != nil {
		return invalid("%w", err)
	}
	return nil
}

// IDs returns the ids of the keys, newest first.
func (r *KeyRing) IDs() []string {
	var ids []string
	for _, key := range r.ring().Keys() {
		ids = append(ids, key.ID)
	}
	return ids
}

// String returns the ids.
func (r *KeyRing) String() string { return "key ring [" + strings.Join(r.IDs(), " ") + "]" }

// GoString returns the ids.
func (r *KeyRing) GoString() string { return "redisstate.KeyRing(" + r.String() + ")" }

// Format prints the ids, whatever the verb.
func (r *KeyRing) Format(f fmt.State, _ rune) { _, _ = f.Write([]byte(r.String())) }

// LogValue returns the ids.
func (r *KeyRing) LogValue() slog.Value { return slog.StringValue(r.String()) }

// MarshalJSON returns the ids.
func (r *KeyRing) MarshalJSON() ([]byte, error) { return json.Marshal(r.String()) }

func (r *KeyRing) ring() *envelope.Ring { return (*envelope.Ring)(r) }

// ParseEncryptionKeys parses keys in the format of REDIS_ENCRYPTION_KEYS: id:base64 or none, newest first,
// separated by commas or line breaks. It skips empty lines and those that start with #. Errors wrap
// [ErrInvalidOptions] and never quote the text.
func ParseEncryptionKeys(text string) ([]EncryptionKey, error) {
	var keys []EncryptionKey
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		for entry := range strings.SplitSeq(line, ",") {
			entry = strings.TrimSpace(entry)
			if entry == "" {
				continue
			}
			key, ok := parseEncryptionKey(entry)
			if !ok {
				return nil, invalid("encryption key %d is malformed; use id:base64 with %d bytes, for example from openssl rand -base64 %d",
					len(keys)+1, EncryptionKeyBytes, EncryptionKeyBytes)
			}
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return nil, invalid("no encryption keys given; use id:base64, newest first")
	}
	return keys, nil
}

// parseEncryptionKey parses id:base64, with or without padding, or the entry none.
func parseEncryptionKey(entry string) (key EncryptionKey, ok bool) {
	if entry == envelope.NoKey.ID {
		return EncryptionKey{ID: entry}, true
	}
	id, encoded, _ := strings.Cut(entry, ":")
	unpadded := strings.TrimRight(encoded, "=")
	secret, err := base64.RawStdEncoding.Strict().DecodeString(unpadded)
	ok = err == nil && len(secret) == EncryptionKeyBytes && envelope.ValidKeyID(id)
	return EncryptionKey{ID: id, Key: secret}, ok
}

// ReadEncryptionKeys reads keys from a file with one id:base64 per line, newest first. Only this
// process should be able to read the file. To rotate keys, read it again and pass the result to
// [KeyRing.Replace]. Errors wrap [ErrInvalidOptions] and never quote the file.
func ReadEncryptionKeys(file string) ([]EncryptionKey, error) {
	text, err := environ.ReadText(file)
	if err != nil {
		return nil, invalid("encryption keys: cannot read the file: %w", err)
	}
	return ParseEncryptionKeys(text)
}
