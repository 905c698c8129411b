package envelope

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/keys"
)

// Everything before the body is unencrypted, so that a process without the key can list and
// extend configs, and keep them as previous versions.
//
// Rules for later releases: use a new flag for another kind of body, and a new version for
// another layout. Readers reject a value with a flag that they do not know. Version, flags and
// digest keep their places, so that every writer can keep a previous version that it cannot read.
const (
	formatVersion = 1
	lastVersion   = 31 // versions are control characters, with which no text begins
	versionAt     = 0
	flagsAt       = 1
	digestAt      = 2

	sumHead = digestAt + sha256.Size
	// HeadBytes is how many bytes of a stored value DecodeHeader needs.
	HeadBytes = sumHead + 2*binary.MaxVarintLen64 + keys.MaxIDBytes
)

// configFamily is the key family in the authenticated data of encrypted configs.
const configFamily = "config"

// Flags. The highest bit must stay unused: tests of other releases use it as an unknown flag.
const (
	flagS2         = 1 << 0 // the body is an s2 block
	flagZstd       = 1 << 1 // the body is a zstd frame
	flagDictionary = 1 << 2 // the body names the dictionary that it was compressed with
	flagSealed     = 1 << 3 // the body is encrypted

	knownFlags = flagS2 | flagZstd | flagDictionary | flagSealed
)

// SumPrefix begins the text of a Sum and names its algorithm.
const SumPrefix = "sha256:"

// Sum is the SHA-256 digest of a config's canonical JSON.
type Sum [sha256.Size]byte

// String returns SumPrefix and 64 lower-case hex digits.
func (s Sum) String() string { return SumPrefix + hex.EncodeToString(s[:]) }

// ValidSum reports whether String can return text.
func ValidSum(text string) bool {
	digits, ok := strings.CutPrefix(text, SumPrefix)
	return ok && len(digits) == 2*sha256.Size && strings.Trim(digits, "0123456789abcdef") == ""
}

// Value is a decoded config.
type Value struct {
	Sum      Sum
	TTL      time.Duration
	Workflow string
	Payload  []byte // canonical JSON; nil until Open

	head, body []byte // parts of the stored bytes
}

// Encode returns the bytes to store for v under an id.
func (v Value) Encode(e Envelope, id string) []byte {
	head := make([]byte, 0, sumHead+2*binary.MaxVarintLen64+len(v.Workflow)+maxSealBytes+len(v.Payload))
	head = append(head, formatVersion, 0) // wrap sets the flags
	head = append(head, v.Sum[:]...)
	head = binary.AppendUvarint(head, uint64(v.TTL.Milliseconds()))
	head = binary.AppendUvarint(head, uint64(len(v.Workflow)))
	return e.wrap(append(head, v.Workflow...), configFamily, id, v.Payload)
}

// checkFormat checks version and flags. size is the least length of everything before the
// body. Errors wrap ErrCorrupt or ErrNewerFormat.
func checkFormat(raw []byte, size int) error {
	if len(raw) == 0 || raw[versionAt] == 0 || raw[versionAt] > lastVersion {
		return fmt.Errorf("%w: it does not start as a value of this module does", ErrCorrupt)
	}
	if len(raw) < size {
		return fmt.Errorf("%w: it is cut short", ErrCorrupt)
	}
	if version, unknown := raw[versionAt], raw[flagsAt]&^knownFlags; version > formatVersion || unknown != 0 {
		return fmt.Errorf("%w (version %d, known up to %d; unknown flags %#02x)", ErrNewerFormat, version, formatVersion, unknown)
	}
	return nil
}

// DecodeHeader decodes everything before the body. The first HeadBytes of a stored value
// are enough. Errors wrap ErrCorrupt, or ErrNewerFormat: then the result has only the digest.
func DecodeHeader(raw []byte) (Value, error) {
	err := checkFormat(raw, sumHead)
	if errors.Is(err, ErrCorrupt) {
		return Value{}, err
	}
	v := Value{Sum: Sum(raw[digestAt:sumHead])}
	if err != nil {
		return v, err
	}
	rest := raw[sumHead:]
	ms, n := binary.Uvarint(rest)
	if n <= 0 || ms == 0 || ms > uint64(math.MaxInt64/int64(time.Millisecond)) {
		return Value{}, fmt.Errorf("%w: its time to live is unreadable", ErrCorrupt)
	}
	v.TTL = time.Duration(ms) * time.Millisecond
	rest = rest[n:]
	length, n := binary.Uvarint(rest)
	if n <= 0 || length > uint64(len(rest)-n) {
		return Value{}, fmt.Errorf("%w: its workflow is unreadable", ErrCorrupt)
	}
	v.Workflow = string(rest[n : n+int(length)])
	v.body = rest[n+int(length):]
	v.head = raw[:len(raw)-len(v.body)]
	return v, nil
}

// Open decrypts and decompresses the body, and checks it against the digest. If it is encrypted, that
// also proves that someone with the key wrote this header under this id. Errors wrap ErrUnknownKey,
// ErrNotEncrypted, ErrCorrupt, ErrNewerFormat or ErrTooLarge.
func (v *Value) Open(e Envelope, id string) error {
	payload, err := e.unwrap(v.head, v.body, configFamily, id)
	if err != nil {
		return err
	}
	if sha256.Sum256(payload) != v.Sum {
		return fmt.Errorf("%w: its content does not have the digest that was stored with it", ErrCorrupt)
	}
	v.Payload = payload
	return nil
}
