package redisstate

import (
	"fmt"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/keys"
)

// DigestPrefix starts every Digest and names its algorithm.
const DigestPrefix = envelope.SumPrefix

// Digest identifies content: "sha256:" and 64 lowercase hex digits of the SHA-256 of the canonical JSON.
type Digest string

// Key identifies a config. Without a digest it means the current content of the id; with one,
// exactly that content.
type Key struct {
	// ID is the config's id: 1 to 1024 bytes of UTF-8, with any characters. Redis key names contain
	// it percent-encoded, so it must not be secret.
	ID string
	// Digest selects a specific version. Defaults to the current one.
	Digest Digest
}

// ID returns the Key of the current content of id.
func ID(id string) Key { return Key{ID: id} }

// Ref identifies the content that Set saved. It is small and contains no secret, so workflows can
// pass it through their histories.
type Ref struct {
	ID     string `json:"id"`
	Digest Digest `json:"digest"`
}

// Key returns the Key of exactly this content.
func (r Ref) Key() Key { return Key(r) }

// checkID checks an id that becomes part of a Redis key name.
func checkID(field, id string) error {
	if err := keys.Check(field, id); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidKey, err)
	}
	return nil
}

// checkWorkflow checks the id of a workflow. Empty means none.
func checkWorkflow(id string) error {
	if id == "" {
		return nil
	}
	return checkID("workflow id", id)
}

func (k Key) check() error {
	if err := checkID("config id", k.ID); err != nil {
		return err
	}
	if k.Digest != "" && !envelope.ValidSum(string(k.Digest)) {
		return fmt.Errorf("%w: the digest must be %s followed by 64 lowercase hex digits; use the one in the Ref", ErrInvalidKey, DigestPrefix)
	}
	return nil
}

func toDigest(s envelope.Sum) Digest { return Digest(s.String()) }
