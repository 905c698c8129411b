package locking

import (
	"context"
	"sync"
	"time"
)

// lock is the lock of one token on the masters. It is safe for concurrent use, except that obtain must
// not run twice at a time.
type lock interface {
	// obtain requests the lock and returns its fence. It may be repeated if Redis did not answer. It
	// returns a *refusal if the masters do not grant the lock.
	obtain(ctx context.Context, ttl time.Duration) (fence uint64, err error)
	// undo releases what a failed obtain got, or may have got. It does not wait long: the rest ends in
	// the background.
	undo()
	// renew returns errGone if the masters no longer have the lock.
	renew(ctx context.Context, ttl time.Duration) error
	// release also wakes a waiter. It returns errGone if the masters no longer had the lock. What a master
	// does not confirm is repeated in the background.
	release(ctx context.Context) error
	// follows reports whether the masters granted the lock to nobody else after earlier.
	follows(earlier lock) bool
}

// claim is what a request asks of the masters.
type claim struct {
	keys   lockKeys
	holder holder
	search search
}

// search asks a master that refuses a place to name free ones. The zero value does not.
type search struct {
	places    int    // of the limit
	woken     bool   // the caller is a waiter whom a release has woken, so it may take reserved places
	reserveAs string // if not empty, reserve the places under this name until one is granted; see grant.lua
}

// quorumLock is a lock on all masters. The lease is valid as long as a majority has had it without
// interruption. After each renewal, the other masters are asked for it again, and count from the next
// renewal on. So the majority does not shrink over time.
type quorumLock struct {
	*quorum
	claim
	token    string
	text     string // the stored form of the holder
	onMaster []masterLock
	fence    uint64
}

func (q *quorum) lock(c claim) lock {
	l := &quorumLock{quorum: q, claim: c, token: newToken(), text: c.holder.text(), onMaster: make([]masterLock, len(q.masters))}
	for i, m := range q.masters {
		l.onMaster[i] = masterLock{master: m, keys: &l.keys, token: l.token}
	}
	return l
}

func (l *quorumLock) obtain(ctx context.Context, ttl time.Duration) (fence uint64, err error) {
	req := grantRequest{text: l.text, ttl: ttl, fence: l.proposeFence(), search: l.search}
	r := l.ask(ctx, func(ctx context.Context, i int) error { return l.onMaster[i].obtain(ctx, req) })
	switch {
	case r.confirmed >= l.majority():
		l.fence, err = l.agreeOnFence(ctx)
		return l.fence, err
	case r.answered() >= l.majority():
		return 0, r.refusal()
	}
	return 0, r.err()
}

// undoWait is how long undo waits for masters, so that they do not refuse the next request of this process.
const undoWait = 100 * time.Millisecond

func (l *quorumLock) undo() {
	done := make(chan struct{})
	l.spawn(func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		defer cancel()
		const wake = false // a woken waiter would be refused, too
		l.ask(ctx, func(ctx context.Context, i int) error { return l.onMaster[i].releaseNowOrLater(ctx, wake) })
	})
	select {
	case <-done:
	case <-time.After(undoWait):
	}
}

func (l *quorumLock) renew(ctx context.Context, ttl time.Duration) error {
	answered := make([]sync.WaitGroup, len(l.masters))
	for i := range answered {
		answered[i].Add(1)
	}
	r := l.ask(ctx, func(ctx context.Context, i int) error {
		defer answered[i].Done()
		return l.onMaster[i].renew(ctx, ttl)
	})
	if err := r.err(); err != nil {
		return err
	}
	// Only a valid lease is restored: a lost one would hide from follows that nobody else had the lock.
	if len(l.masters) > 1 {
		l.restore(ctx, ttl, answered)
	}
	return nil
}

// restore gives the lock, in the background, to the masters that do not have it. It waits for the answer of each
// to the renewal, which may show that.
func (l *quorumLock) restore(ctx context.Context, ttl time.Duration, answered []sync.WaitGroup) {
	restored := l.holder
	restored.Fence = l.fence // for List; and with another text, follows does not take this for the first grant
	req := grantRequest{text: restored.text(), ttl: ttl, fence: l.fence + 1}
	l.each(ctx, func(ctx context.Context, i int) {
		answered[i].Wait()
		if one := &l.onMaster[i]; !one.isGranted() {
			_ = one.obtain(ctx, req) // the next renewal tries again
		}
	})
}

func (l *quorumLock) release(ctx context.Context) error {
	home := l.home(l.keys)
	r := l.ask(ctx, func(ctx context.Context, i int) error {
		return l.onMaster[i].releaseNowOrLater(ctx, l.masters[i] == home)
	})
	if r.answered() >= l.majority() && r.refused < l.majority() {
		return nil // a majority is free, and nothing shows that the lease was lost
	}
	return r.err()
}

// follows compares the votes of both. A grant to another holder in between would have changed a majority.
func (l *quorumLock) follows(earlier lock) bool {
	before, ok := earlier.(*quorumLock)
	if !ok || len(before.masters) != len(l.masters) {
		return false
	}
	unchanged := 0
	for i := range l.masters {
		now, then := l.onMaster[i].vote.Load(), before.onMaster[i].vote.Load()
		if now == nil || then == nil {
			continue
		}
		forgotNothing := now.process.id != "" && now.process.id == then.process.id
		if forgotNothing && now.previous == before.token+before.text {
			unchanged++
		}
	}
	return unchanged >= l.majority()
}
