package redisstate

import (
	"bytes"
	"context"
	_ "embed" // for the Lua script
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/memory"
)

// When an id is overwritten with different content, its previous version moves to a key that
// contains the digest, where its refs find it.
//
// The overwrite is guarded: a script makes sure that the id still has the content that was just copied. Otherwise it could
// replace a later version without keeping it, if another writer came in between, or if the request arrived long after its
// own retry. An overwrite is unguarded if the user may not run scripts, or if other writers have overtaken it in each of
// maxGuardedRounds. It then keeps the version that it has replaced one round trip late.

const maxGuardedRounds = 5

//go:embed replace.lua
var replaceScript string

// overwrite finishes the writes whose ids had content before, and returns those that have to start again. It sends three
// pipelines: beforeReplacing, replace and afterReplacing queue their commands. An empty pipeline takes no round trip.
func (cw *configWriter) overwrite(ctx context.Context, writes []*configWrite, isGuarded bool) (again []*configWrite, _ error) {
	var unchanged, replacements []*replacement
	var copies []memory.Write // on a Cluster, a previous version may go to another master
	for _, w := range writes {
		old, existed := cw.oldValue(w)
		if !existed {
			continue
		}
		r := &replacement{configWrite: w, old: old, isGuarded: isGuarded}
		if cw.isUpToDate(old, w) {
			unchanged = append(unchanged, r)
			continue
		}
		replacements = append(replacements, r)
		if old.otherContentThan(w) {
			copies = append(copies, memory.Write{Key: configName(cw.space, Key{ID: w.Ref.ID, Digest: toDigest(old.Sum)}), Bytes: len(old.raw)})
		}
	}

	err := cw.store(ctx, opSet, cw.client.Pipelined, copies, func(p redis.Pipeliner) {
		for _, r := range unchanged {
			name := cw.space.Config(r.Ref.ID)
			extendKey(ctx, p, name, r.value.TTL)
			r.oldLeft = p.PTTL(ctx, name)
		}
		for _, r := range replacements {
			cw.beforeReplacing(ctx, p, r)
		}
	})
	if err != nil {
		return nil, err
	}
	// An unchanged config has to be written after all if it expired before its TTL was extended. That is likely if a job
	// saves it once per TTL.
	for _, r := range unchanged {
		if r.oldLeft.Val() == noSuchKey {
			replacements = append(replacements, r)
		}
	}
	if len(replacements) == 0 {
		return nil, nil
	}

	if err := cw.replaceAll(ctx, replacements); err != nil {
		return nil, err
	}

	for _, r := range replacements {
		if r.isGuarded && r.guard.Val() != 1 {
			again = append(again, r.configWrite)
		}
	}
	return again, cw.pipeline(ctx, opSet, func(p redis.Pipeliner) {
		for _, r := range replacements {
			cw.afterReplacing(ctx, p, r)
		}
	})
}

// replaceAll sends the commands of replace. If Redis rejects scripts, the guarded replacements do not take effect.
func (cw *configWriter) replaceAll(ctx context.Context, replacements []*replacement) error {
	return cw.retryInOutage(ctx, opSet, func(ctx context.Context) error {
		err := batch.Send(ctx, cw.client.Pipelined, func(p redis.Pipeliner) {
			for _, r := range replacements {
				cw.replace(ctx, p, r)
			}
		})
		if first := replacements[0]; first.isGuarded && rediserr.IsCommandRejected(first.guard.Err()) {
			if !rediserr.IsUnknownReply(first.guard.Err()) || rediserr.IsUnknownCommand(first.guard.Err()) { // other replies may be transient
				cw.lacksScripts.Store(true)
			}
			return nil
		}
		return opSet.wrap(ctx, err)
	})
}

// replacement is a write to an id that already has a value. The content may be the same,
// with only the workflow, TTL or encryption key changing.
type replacement struct {
	*configWrite
	old     storedValue
	oldLeft *redis.DurationCmd // remaining TTL of old; after Extend it can exceed old.TTL
	copied  *redis.Cmd         // reply to the SET that stores old as a previous version; redis.Nil if a copy existed

	isGuarded bool
	guard     *redis.IntCmd // reply of replace.lua
}

// storedValue is a config with its bytes in Redis.
type storedValue struct {
	envelope.Value
	raw []byte
	err error // the error from decoding raw
}

// oldValue decodes the value that the write's last SET found under the id.
func (cw *configWriter) oldValue(w *configWrite) (found storedValue, existed bool) {
	raw, err := w.reply.Bytes()
	if err != nil {
		return storedValue{}, false
	}
	v, err := envelope.DecodeHeader(raw)
	if err == nil {
		err = v.Open(cw.envelope, w.Ref.ID)
	}
	return storedValue{Value: v, raw: raw, err: err}, true
}

// corrupt reports whether no process can read the value, in which case it counts as neither the
// same nor different content. After other errors, a process with the right key or of a newer
// release may still read it.
func (v storedValue) corrupt() bool { return errors.Is(v.err, ErrCorrupt) }

func (v storedValue) sameContentAs(w *configWrite) bool { return !v.corrupt() && v.Sum == w.value.Sum }

func (v storedValue) otherContentThan(w *configWrite) bool {
	return !v.corrupt() && v.Sum != w.value.Sum
}

// isUpToDate reports whether Redis already has what w would store, so that w only has to extend the TTL.
func (cw *configWriter) isUpToDate(old storedValue, w *configWrite) bool {
	return old.err == nil &&
		old.sameContentAs(w) &&
		old.Workflow == w.value.Workflow &&
		old.TTL >= w.value.TTL &&
		cw.envelope.UsesNewestKey(old.Value)
}

// beforeReplacing queues commands that save the old content as a previous version, if it differs from the new content.
// Doing so before the overwrite keeps refs to the old content readable at all times.
func (cw *configWriter) beforeReplacing(ctx context.Context, p redis.Pipeliner, r *replacement) {
	if r.old.otherContentThan(r.configWrite) {
		r.oldLeft = p.PTTL(ctx, cw.space.Config(r.Ref.ID))
		r.copied = cw.keepPrevious(ctx, p, r.Ref.ID, r.old, r.old.TTL)
	}
}

// replace queues the commands that store the new value under the id. Neither the old nor the new content expires
// earlier than it otherwise would have.
func (cw *configWriter) replace(ctx context.Context, p redis.Pipeliner, r *replacement) {
	name := cw.space.Config(r.Ref.ID)
	switch {
	case r.old.corrupt():
		r.oldLeft = p.PTTL(ctx, name)
		cw.set(ctx, p, r, "px", r.value.TTL.Milliseconds())

	case r.old.sameContentAs(r.configWrite):
		r.oldLeft = p.PTTL(ctx, name)
		r.value.TTL = max(r.value.TTL, r.old.TTL)
		r.raw = r.value.Encode(cw.envelope, r.Ref.ID)
		cw.set(ctx, p, r, "xx", "keepttl") // without XX, it could create a key without a TTL
		batch.Lengthen(ctx, p, name, r.value.TTL)

	default:
		if errors.Is(r.copied.Err(), redis.Nil) {
			cw.replacePrevious(ctx, p, r.Ref.ID, r.old)
		}
		if left := r.oldLeft.Val(); left > r.old.TTL { // beforeReplacing did not know the remaining TTL yet
			cw.keepPrevious(ctx, p, r.Ref.ID, r.old, left)
		}
		cw.set(ctx, p, r, "px", r.value.TTL.Milliseconds())
	}
}

// set queues the commands that list a replacement and store it. options are added to the SET command.
func (cw *configWriter) set(ctx context.Context, p redis.Pipeliner, r *replacement, options ...any) {
	if !r.isGuarded {
		cw.write(ctx, p, r.configWrite, options...)
		return
	}
	cw.index.add(ctx, p, r.value.Workflow, ID(r.Ref.ID), r.value.TTL)
	expected := envelope.Head(r.old.raw) // the copy of the old content has its TTL and its workflow
	if r.old.sameContentAs(r.configWrite) {
		expected = envelope.UpToDigest(r.old.raw) // workflows that save the same config must not overtake each other
	}
	args := []any{"eval", replaceScript, 1, cw.space.Config(r.Ref.ID), expected, r.raw}
	r.guard = redis.NewIntCmd(ctx, append(args, options...)...)
	r.guard.SetFirstKeyPos(3)
	_ = p.Process(ctx, r.guard) // a pipeline only queues it
}

// afterReplacing examines the replies to the commands of replace, and queues any corrections that they call for.
func (cw *configWriter) afterReplacing(ctx context.Context, p redis.Pipeliner, r *replacement) {
	// If the content is unchanged, its key has kept its remaining TTL, so the index has to list it for that long.
	left := r.oldLeft.Val()
	if r.old.sameContentAs(r.configWrite) && left > r.value.TTL {
		cw.index.add(ctx, p, r.value.Workflow, ID(r.Ref.ID), left)
	}

	if hasExpired := r.old.sameContentAs(r.configWrite) && r.isNew(); hasExpired {
		p.Do(ctx, "set", cw.space.Config(r.Ref.ID), r.raw, "nx", "px", r.value.TTL.Milliseconds())
	}

	// Without the guard, another writer may have saved the id in between, and has refs to the content that was just
	// overwritten. Keep that content as a previous version too.
	replaced, existed := cw.oldValue(r.configWrite)
	byAnotherWriter := existed && !bytes.Equal(replaced.raw, r.old.raw)
	if byAnotherWriter && replaced.otherContentThan(r.configWrite) {
		cw.keepPrevious(ctx, p, r.Ref.ID, replaced, max(replaced.TTL, left))
		cw.replacePrevious(ctx, p, r.Ref.ID, replaced)
	}
}

// keepPrevious queues commands that store a previous version for at least ttl. The SET includes the TTL, so that a broken
// connection cannot leave a key that never expires. The reply is redis.Nil if there was a copy, which is only extended.
func (cw *configWriter) keepPrevious(ctx context.Context, p redis.Pipeliner, id string, v storedValue, ttl time.Duration) *redis.Cmd {
	at := Key{ID: id, Digest: toDigest(v.Sum)}
	ttl = max(ttl, time.Millisecond) // the TTL in a newer format is unknown, and replace then corrects it
	cw.index.add(ctx, p, v.Workflow, at, ttl)
	batch.Lengthen(ctx, p, configName(cw.space, at), ttl) // first, so that a copy cannot expire right after the SET has found it
	return p.Do(ctx, "set", configName(cw.space, at), v.raw, "nx", "px", ttl.Milliseconds())
}

// replacePrevious queues a command that replaces an existing copy of a previous version, which may be encrypted under an
// older key or belong to another workflow.
func (cw *configWriter) replacePrevious(ctx context.Context, p redis.Pipeliner, id string, v storedValue) {
	p.Do(ctx, "set", configName(cw.space, Key{ID: id, Digest: toDigest(v.Sum)}), v.raw, "xx", "keepttl")
}
