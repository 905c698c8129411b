package locking

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// quorum sends requests to all masters, of which a majority decides. There is one master, or several
// independent ones (Redlock, https://redis.io/docs/latest/develop/use/patterns/distributed-locks).
type quorum struct {
	masters []*master
	*background
}

func (q *quorum) majority() int { return majorityOf(len(q.masters)) }

func majorityOf(masters int) int { return masters/2 + 1 }

// ask sends a request to all masters concurrently. It returns when a majority has confirmed or rejected it, or when
// all have responded. If a majority has responded but disagrees, it waits for the others unless they are silent.
// Masters that have not responded by then, or when ctx is done, count as unavailable. Their requests finish in the
// background.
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
	q.each(ctx, func(ctx context.Context, i int) {
		err := request(ctx, i)
		answers <- answer{from: q.masters[i], err: err}
	})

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

// each sends a request to each master in the background. Canceling ctx does not cancel the requests.
func (q *quorum) each(ctx context.Context, request func(ctx context.Context, i int)) {
	for i := range q.masters {
		q.tasks.Go(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), opTimeout)
			defer cancel()
			request(ctx, i)
		})
	}
}

// visitor does something on one server of master i.
type visitor func(ctx context.Context, i int, server redis.UniversalClient) error

// visitServers visits the server of each master, or all servers of a master that is a Cluster, concurrently. It
// waits for all, and fails unless a majority of the masters succeeded.
func (q *quorum) visitServers(ctx context.Context, op string, visit visitor) error {
	return q.visitMasters(op, func(i int) error { return q.visitMaster(ctx, i, visit) })
}

// visitMasters visits all masters concurrently. It waits for all, and fails unless a majority succeeded.
func (q *quorum) visitMasters(op string, visit func(i int) error) error {
	errs := make([]error, len(q.masters))
	var visits sync.WaitGroup
	for i := range q.masters {
		visits.Go(func() { errs[i] = visit(i) })
	}
	visits.Wait()

	r := replies{masters: len(q.masters)}
	for _, err := range errs {
		r.add(wrap(op, err))
	}
	return r.err()
}

func (q *quorum) visitMaster(ctx context.Context, i int, visit visitor) error {
	client := q.masters[i].client
	cluster, isCluster := client.(*redis.ClusterClient)
	if !isCluster {
		return visit(ctx, i, client)
	}
	return cluster.ForEachMaster(ctx, func(ctx context.Context, server *redis.Client) error { return visit(ctx, i, server) })
}
