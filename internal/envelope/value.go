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

const (
	// The digest of a config follows version and flags.
	digestAt  = formatBytes
	digestEnd = digestAt + sha256.Size

	// HeadBytes is how many bytes of a stored value DecodeHeader needs.
	HeadBytes = digestEnd + 2*binary.MaxVarintLen64 + keys.MaxIDBytes
	// MaxMilliseconds is the longest stored TTL that fits a time.Duration.
	MaxMilliseconds = uint64(math.MaxInt64 / time.Millisecond)
)

// configFamily is the key family in the authenticated data of encrypted configs.
const configFamily = "config"

// SumPrefix starts the text of a Sum and names its algorithm.
const SumPrefix = "sha256:"

// Sum is the SHA-256 digest of a config's canonical JSON.
type Sum [sha256.Size]byte

// String returns SumPrefix and 64 lowercase hex digits.
func (s Sum) String() string { return SumPrefix + hex.EncodeToString(s[:]) }

// ValidSum reports whether text has the format of Sum.String.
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
	const noFlags = 0 // appendBody sets them
	maxHead := digestEnd + 2*binary.MaxVarintLen64 + len(v.Workflow)
	head := make([]byte, 0, maxHead+maxEncryptionBytes+len(v.Payload)) // with room for the body
	head = append(head, formatVersion, noFlags)
	head = append(head, v.Sum[:]...)
	head = binary.AppendUvarint(head, uint64(v.TTL.Milliseconds()))
	head = binary.AppendUvarint(head, uint64(len(v.Workflow)))
	head = append(head, v.Workflow...)
	return e.appendBody(head, configFamily, id, v.Payload)
}

// UpToDigest returns the beginning of a stored value, which identifies its content.
func UpToDigest(raw []byte) []byte { return raw[:min(len(raw), digestEnd)] }

// Head returns the beginning of a stored value, which also includes its TTL and its workflow.
func Head(raw []byte) []byte { return raw[:min(len(raw), HeadBytes)] }

// DecodeHeader decodes everything before the body. The first HeadBytes of a stored value
// are enough. Errors wrap ErrCorrupt, or ErrNewerFormat: then the result has only the digest.
func DecodeHeader(raw []byte) (Value, error) {
	err := checkFormat(raw, digestEnd)
	if errors.Is(err, ErrCorrupt) {
		return Value{}, err
	}
	sum := Sum(raw[digestAt:digestEnd])
	if err != nil {
		return Value{Sum: sum}, err
	}

	ms, rest, ok := cutUvarint(raw[digestEnd:])
	if !ok || ms == 0 || ms > MaxMilliseconds {
		return Value{}, fmt.Errorf("%w: its TTL is malformed", ErrCorrupt)
	}
	length, rest, ok := cutUvarint(rest)
	if !ok || length > uint64(len(rest)) {
		return Value{}, fmt.Errorf("%w: its workflow id is malformed", ErrCorrupt)
	}
	workflow, body := rest[:length], rest[length:]
	return Value{
		Sum:      sum,
		TTL:      time.Duration(ms) * time.Millisecond,
		Workflow: string(workflow),
		head:     raw[:len(raw)-len(body)],
		body:     body,
	}, nil
}

// IsEncrypted reports whether a value from DecodeHeader is encrypted.
func (v Value) IsEncrypted() bool { return v.head[flagsAt]&flagEncrypted != 0 }

// Open decrypts and decompresses the body, and checks it against the digest. If it is encrypted, that
// also proves that someone with the key wrote this header under this id. Errors wrap ErrUnknownKey,
// ErrNotEncrypted, ErrCorrupt, ErrNewerFormat or ErrTooLarge.
func (v *Value) Open(e Envelope, id string) error {
	payload, err := e.openBody(v.head, v.body, configFamily, id)
	if err != nil {
		return err
	}
	if sha256.Sum256(payload) != v.Sum {
		return fmt.Errorf("%w: its content does not match its stored digest", ErrCorrupt)
	}
	v.Payload = payload
	return nil
}

// cutUvarint returns the number at the start of data, and what follows it.
func cutUvarint(data []byte) (number uint64, rest []byte, ok bool) {
	number, n := binary.Uvarint(data)
	if n <= 0 {
		return 0, nil, false
	}
	return number, data[n:], true
}
