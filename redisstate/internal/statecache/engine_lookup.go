package statecache

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// skipFor is how long reads skip Redis after it failed to respond.
	skipFor = time.Second
	// maxBatch is the most ids in one request. Redis responds to 1,000 small states in about 10 ms.
	maxBatch = 1000
	// batchBytes is about the most bytes of states in one reply. Redis serves nobody else while it copies them.
	batchBytes = 2 << 20
	// firstBatch is the most ids in a request while the size of the states is unknown.
	firstBatch = 16
)

var errSkipped = errors.New("skipped Redis because it did not respond to an earlier request")

// lookup holds the Redis replies for one id. Each command has its own error.
type lookup struct {
	id      string
	created *redis.StatusCmd // creates the guard, if there was none
	guard   *redis.StringCmd // the guard under which a state is valid now
	changes *redis.IntCmd    // how many changes are in progress
	state   *redis.StringCmd
}

// err returns an error if Redis rejects writes, or if the guard or the number of changes is unknown.
//
// A server that rejects writes may be a replica or a former master, which misses invalidations. That is true for any
// reason that it gives, because a full server reports its memory before its missing replicas.
func (seen lookup) err() error {
	writeErr := seen.created.Err()
	if errors.Is(writeErr, redis.Nil) { // SET NX found an existing guard
		writeErr = nil
	}
	return cmp.Or(writeErr, seen.guard.Err(), seen.changes.Err())
}

// mayUseCache reports whether a state that was loaded under the guard may be read, stored and shared.
func (seen lookup) mayUseCache() bool { return seen.err() == nil && seen.changes.Val() == 0 }

// isAnswered reports whether Redis has at least started to respond. When a request times out, go-redis gives the error to
// all its commands, but keeps the values that have arrived.
func (seen lookup) isAnswered() bool { return seen.guard.Val() != "" }

// newGuard is an argument that becomes another random token each time go-redis sends its command. go-redis repeats a
// command whose reply was lost. The same token would then restore a guard that a change has deleted in between, and make
// a state from before the change valid again.
type newGuard struct{}

// MarshalBinary implements encoding.BinaryMarshaler.
func (newGuard) MarshalBinary() ([]byte, error) { return []byte(rand.Text()), nil }

// lookUpInBatches yields a lookup for each id, and reorders ids. A batch can still be too large for Options.Wait, if the
// link is slow or its states are larger than those before. The next batch then has half as many ids as Redis has
// responded to, and quick batches double again.
func (e *Engine[T]) lookUpInBatches(ctx context.Context, ids []string) iter.Seq[lookup] {
	return func(yield func(lookup) bool) {
		for size := maxBatch; len(ids) > 0; {
			start := time.Now()
			batch, isCutOff := e.lookUp(ctx, ids[:min(size, e.batchSize(), len(ids))]...)
			if isCutOff && len(batch) > 1 {
				size = retryOrder(ids, batch)
				continue
			}
			if time.Since(start) < e.Wait/4 {
				size = min(2*size, maxBatch)
			}
			ids = ids[len(batch):]
			for _, seen := range batch {
				if !yield(seen) {
					return
				}
			}
		}
	}
}

// batchSize returns how many states of the recent size fit into one request.
func (e *Engine[T]) batchSize() int {
	if stateBytes := e.stateBytes.Load(); stateBytes > 0 {
		return max(int(batchBytes/stateBytes), 1)
	}
	return firstBatch
}

// noteSize records the mean size of the states in a request. The estimate rises immediately, and falls by half at most.
func (e *Engine[T]) noteSize(bytes, states int) {
	if states > 0 {
		e.stateBytes.Store(max(int64(bytes/states), e.stateBytes.Load()/2))
	}
}

// retryOrder moves the ids of a batch that got no reply to the front of ids, and returns the size of the next batch.
// That batch has no other ids, so it reveals immediately if one master of a Cluster is silent.
func retryOrder(ids []string, batch []lookup) (size int) {
	var answered, unanswered []string
	for _, seen := range batch {
		if seen.isAnswered() {
			answered = append(answered, seen.id)
		} else {
			unanswered = append(unanswered, seen.id)
		}
	}
	copy(ids, slices.Concat(unanswered, answered))
	size = max(len(answered)/2, 1)
	return min(size, cmp.Or(len(unanswered), size))
}

// lookUp reads states and their guards in one request. It creates missing guards. isCutOff means that the request has
// failed in the middle of the reply.
func (e *Engine[T]) lookUp(ctx context.Context, ids ...string) (all []lookup, isCutOff bool) {
	pipe := e.Client.Pipeline()
	all = make([]lookup, len(ids))
	for i, id := range ids {
		keys := e.keysOf(id)
		all[i] = lookup{
			id:      id,
			created: pipe.SetArgs(ctx, keys.guard, newGuard{}, redis.SetArgs{Mode: "NX", TTL: e.TTL}),
			guard:   pipe.Get(ctx, keys.guard),
			// Count the changes after reading the guard. A change that the count misses has yet to delete the guard,
			// and so will invalidate whatever this read stores.
			changes: pipe.ZCount(ctx, keys.changes, abandonedBefore(time.Now()), "+inf"),
			state:   pipe.Get(ctx, keys.state),
		}
	}
	cmds := pipe.Cmds()
	err := e.queryRedis(ctx, func(ctx context.Context) (mayBeTooLarge bool, err error) {
		_, err = pipe.Exec(ctx)
		err = rediserr.PipelineError(err, cmds)
		// If some ids have no error, the reply was not too long. One master of a Cluster has failed.
		isUsable := func(seen lookup) bool { return seen.err() == nil }
		isCutOff = rediserr.ReasonOf(err).AboutConnection() && slices.ContainsFunc(all, lookup.isAnswered) && !slices.ContainsFunc(all, isUsable)
		return isCutOff, err
	})
	_, _ = rediserr.Settle(cmds, err) // sets the error on commands that were not sent

	bytes, found := 0, 0
	for _, seen := range all {
		if size := len(seen.state.Val()); size > 0 {
			bytes, found = bytes+size, found+1
		}
	}
	e.noteSize(bytes, found)
	return all, isCutOff && ctx.Err() == nil
}

// queryRedis calls do, which sends a request to Redis, with a timeout. After a connection failure
// or a timeout it skips Redis for a while: the state is in the database too, and every read would
// otherwise wait for an unresponsive server. A request that may just have been too large does not count.
//
// A request is still sent if it can wait more than twice as long as the one that failed. So a caller with 3 ms left does
// not turn the cache off for the others, while callers with similar deadlines all skip a Redis that hangs.
func (e *Engine[T]) queryRedis(ctx context.Context, do func(context.Context) (mayBeTooLarge bool, err error)) error {
	wait := e.Wait
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2) // leaves time for the load
	}
	if wait <= 2*e.failedWait() {
		return errSkipped
	}
	bounded, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	mayBeTooLarge, err := do(bounded)
	if ctx.Err() == nil && rediserr.ReasonOf(err).AboutConnection() && !mayBeTooLarge && wait >= e.failedWait() {
		e.lastFailure.Store(&failure{at: time.Now(), wait: wait})
	}
	return err
}

// failure is a request to which Redis did not respond.
type failure struct {
	at   time.Time
	wait time.Duration // the request's timeout
}

// failedWait returns the timeout of the request that currently makes reads skip Redis, or 0 if there is none.
func (e *Engine[T]) failedWait() time.Duration {
	if last := e.lastFailure.Load(); last != nil && time.Since(last.at) < skipFor {
		return last.wait
	}
	return 0
}
