package locking

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// quorum sends requests to all masters, of which a majority decides. There is one master, or several
// independent ones (Redlock, https://redis.io/docs/latest/develop/use/patterns/distributed-locks).
type quorum struct {
	masters []*master
	*background
}

func (q *quorum) majority() int { return majorityOf(len(q.masters)) }

func majorityOf(masters int) int { return masters/2 + 1 }

// ask sends a request to each master at the same time. It returns when a majority has confirmed it or has
// refused it, or all have answered. If a majority has answered and disagrees, it waits for the others unless
// they are silent. Masters that have not answered by then, or when ctx ends, count as unavailable. Their
// requests end in the background.
func (q *quorum) ask(ctx context.Context, request func(ctx context.Context, i int) error) replies {
	r := replies{masters: len(q.masters)}
	if len(q.masters) == 1 {
		r.add(request(ctx, 0))
		return r
	}
	type answer struct {
		from *master
		err  error
	}
	answers := make(chan answer, len(q.masters))
	q.each(ctx, func(ctx context.Context, i int) { answers <- answer{q.masters[i], request(ctx, i)} })

	pending := slices.Clone(q.masters)
	for len(pending) > 0 && !r.decided() {
		var restIsSilent <-chan time.Time
		if r.answered() >= q.majority() {
			restIsSilent = time.After(untilSilent(pending))
		}
		select {
		case a := <-answers:
			r.add(a.err)
			pending = slices.DeleteFunc(pending, func(m *master) bool { return m == a.from })
		case <-restIsSilent:
			r.addMissing(len(pending), context.DeadlineExceeded)
			return r
		case <-ctx.Done():
			r.addMissing(len(pending), ctx.Err())
			return r
		}
	}
	return r
}

// untilSilent returns the time until all of the masters count as silent.
func untilSilent(masters []*master) (longest time.Duration) {
	for _, m := range masters {
		longest = max(longest, silentAfter-m.silence())
	}
	return longest
}

// each sends a request to each master in the background. The requests do not end with ctx.
func (q *quorum) each(ctx context.Context, request func(ctx context.Context, i int)) {
	for i := range q.masters {
		q.spawn(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), opTimeout)
			defer cancel()
			request(ctx, i)
		})
	}
}

// replies counts the answers to one request.
type replies struct {
	masters     int
	confirmed   int
	refused     int        // masters that gave no vote, or do not have the lock
	quarantined int        // those of them that are in quarantine
	refusals    []*refusal // the reasons of those that gave no vote
	failed      int
	worst       error // the most important error of the failed masters
}

func (r *replies) majority() int { return majorityOf(r.masters) }

func (r *replies) answered() int { return r.confirmed + r.refused }

// decided reports whether further answers would change nothing. They may shorten the wait for a quarantine.
func (r *replies) decided() bool {
	return r.confirmed >= r.majority() || r.refused-r.quarantined >= r.majority()
}

func (r *replies) add(err error) {
	refused, isRefusal := errors.AsType[*refusal](err)
	switch {
	case err == nil:
		r.confirmed++
	case isRefusal:
		r.refused++
		r.refusals = append(r.refusals, refused)
		if refused.grantsIn > 0 {
			r.quarantined++
		}
	case errors.Is(err, errGone):
		r.refused++
	default:
		r.failed++
		if r.worst == nil || errors.Is(r.worst, ErrUnavailable) { // others need an operator
			r.worst = err
		}
	}
}

// addMissing counts masters that have not answered.
func (r *replies) addMissing(masters int, why error) {
	for range masters {
		r.add(wrap("locking: ask the masters", why))
	}
}

// err returns nil if a majority has confirmed the request, and else why not.
func (r *replies) err() error {
	switch {
	case r.confirmed >= r.majority():
		return nil
	case r.refused >= r.majority():
		return errGone
	case r.masters == 1:
		return r.worst
	}
	return fmt.Errorf("locking: %d of %d masters failed: %w", r.failed, r.masters, r.worst)
}
