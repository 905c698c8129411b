// Package uses records in Redis which configs, metadata and payloads each workflow id uses. Package openworkflows reads
// these records to keep the data of open workflows from expiring, and its comment has the whole design.
//
// A record is a sorted set. Its scores are Unix times in ms, and its members have these forms:
//
//	<digest> <config id>     a config, scored by its last use
//	<TTL in ms> <Redis key>  metadata or a large payload, scored by its last use
//	run <run id>             this run has written to the record; the id is empty if the writer did not know the run
//	reset <run id>           this run was reset, so it also needs what was used before its start
//	swept                    scored by minus the time of the last sweep that found the workflow open
package uses

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/keys"
)

// Run identifies a workflow run. ID is empty if the run is unknown, as before its start.
type Run struct{ Workflow, ID string }

type runKey struct{}

// NewContext returns a context in which a store records what it saves and reads as uses of a run.
func NewContext(ctx context.Context, run Run) context.Context {
	return context.WithValue(ctx, runKey{}, run)
}

// RunOf returns the run of a context from NewContext, or the zero Run.
func RunOf(ctx context.Context) Run {
	run, _ := ctx.Value(runKey{}).(Run)
	return run
}

// Use names a stored value: either a config, or a Redis key with its TTL.
type Use struct {
	ConfigID, Digest string

	Key string
	TTL time.Duration
}

// Config returns the use of a config's content.
func Config(id, digest string) Use { return Use{ConfigID: id, Digest: digest} }

// Key returns the use of a Redis key.
func Key(key string, ttl time.Duration) Use { return Use{Key: key, TTL: ttl} }

// IsValid reports whether a stored value can have this name. A reference that a workflow has received may be malformed.
func (u Use) IsValid() bool {
	return u.Key != "" || (envelope.ValidSum(u.Digest) && keys.Check("id", u.ConfigID) == nil)
}

func (u Use) member() string {
	if u.Key != "" {
		return strconv.FormatInt(u.TTL.Milliseconds(), 10) + " " + u.Key
	}
	return u.Digest + " " + u.ConfigID
}

// parse is the inverse of Use.member. It returns false for the other members of a record.
func parse(member string) (Use, bool) {
	first, name, _ := strings.Cut(member, " ")
	if ms, err := strconv.ParseInt(first, 10, 64); err == nil {
		return Key(name, time.Duration(ms)*time.Millisecond), true
	}
	u := Config(name, first)
	return u, u.IsValid()
}
