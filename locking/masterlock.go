package locking

import (
	"context"
	_ "embed"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// masterLock is the state of a quorumLock on one master.
type masterLock struct {
	*master
	keys  *lockKeys
	token string
	vote  atomic.Pointer[vote] // the master's last grant of this lock; nil if there was none

	mu            sync.Mutex // held during each request, so that a release cannot overtake the request for the lock
	scripts       scripter
	granted       *redislock.Lock // sends its commands through the scripts field; nil unless replies show that the master has the lock
	mayArriveLate bool            // a request for the lock got no reply, so the master may have granted it, or may still do so
	ended         bool            // a release has started, so no request for the lock may follow
	freed         bool            // a release has succeeded, or got no reply
}

func (l *masterLock) isGranted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.granted != nil
}

// needsRelease reports whether the master has the lock, or may get it from a late request.
func (l *masterLock) needsRelease() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.granted != nil || l.mayArriveLate
}

// stopRequests waits for a request for the lock that is in flight, and prevents any more.
func (l *masterLock) stopRequests() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
}

// noteReplaced records that a hold has replaced the lock on the master.
func (l *masterLock) noteReplaced() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.granted = nil
}

// noteLoss records that the master no longer has the lock.
func (l *masterLock) noteLoss() {
	l.granted = nil
	l.changes.Add(1) // the master may have been a replica meanwhile, so read its INFO again
}

//go:embed grant.lua
var grantSource string

var grantScript = redis.NewScript(grantSource)

// reservationTTL is how long the permits of a limit stay reserved after the waiter's request. It covers the time
// until its next request.
const reservationTTL = maxBlock + 400*time.Millisecond

// grantRequest is a request for a lock on one master.
type grantRequest struct {
	text   string // the holder, which Redis stores after the token
	ttl    time.Duration
	fence  uint64 // the proposed fencing token; see proposeFence
	search search
}

// obtain requests the lock, or requests it again with the same token. It returns a *refusal if someone else holds
// the lock, or if the master is in quarantine.
func (l *masterLock) obtain(ctx context.Context, req grantRequest) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return errGone
	}

	sent := time.Now()
	reply, err := l.sendRequest(ctx, req)
	if err != nil {
		return wrap("locking: acquire", err)
	}
	granted, refused, err := parseGrant(reply)
	if err != nil {
		return wrap("locking: read the fencing token", err)
	}
	if refused != nil {
		l.granted = nil
		if !l.needsUptimeOfRefusal(sent) {
			return refused
		}
	}

	by, err := l.respondingProcess(ctx, l.keys.lock)
	if err != nil {
		return wrap("locking: read the uptime", err)
	}
	grantsIn := by.grantsIn(sent)
	if refused != nil {
		refused.grantsIn = grantsIn
		return refused
	}
	granted.process, granted.sent = by, sent
	if last := l.vote.Load(); last != nil && granted.isNextAfter(last, l.token+req.text, last.fence) {
		granted.previous = last.previous // the request was only repeated
	}
	l.vote.Store(granted)
	if grantsIn > 0 {
		return &refusal{grantsIn: grantsIn}
	}
	return nil
}

// sendRequest sends redislock's request and grant.lua in one round trip. It returns the reply of grant.lua.
func (l *masterLock) sendRequest(ctx context.Context, req grantRequest) ([]string, error) {
	k := l.keys
	keys := []string{k.lock, k.fence, k.grant}
	args := []any{l.token + req.text, req.fence, int(historyTTL.Seconds())}
	if req.search.permits > 0 {
		s := req.search
		keys = append(keys, k.queue, k.reserved)
		args = append(args, k.permitPrefix, k.permit, s.permits, s.woken, s.reserveAs, reservationTTL.Milliseconds(), s.highest, s.sharedKey)
	}

	var reply *redis.Cmd
	addScript := func(pipe redis.Pipeliner) { reply = grantScript.EvalSha(ctx, pipe, keys, args...) }
	if err := l.take(ctx, req, addScript); err != nil {
		return nil, err
	}
	if redis.HasErrorPrefix(reply.Err(), "NOSCRIPT") {
		reply = grantScript.Eval(ctx, l.client, keys, args...)
	}
	texts, err := reply.StringSlice()
	return texts, rediserr.NameCommand(err, grantSource)
}

// take asks redislock for the lock, and sets l.granted. A refusal is not an error.
func (l *masterLock) take(ctx context.Context, req grantRequest, behind func(redis.Pipeliner)) error {
	l.scripts = l.newScripter(behind)
	options := &redislock.Options{Token: l.token, Metadata: req.text}
	granted, err := redislock.New(&l.scripts).Obtain(ctx, l.keys.lock, req.ttl, options)
	l.mayArriveLate = l.mayArriveLate || l.scripts.mayArriveLate
	if err != nil && !errors.Is(err, redislock.ErrNotObtained) {
		return err
	}
	l.granted = granted
	return nil
}

// renew sets a new TTL. It returns errGone if the master does not have the lock.
func (l *masterLock) renew(ctx context.Context, deadline time.Time, ttl time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.granted == nil {
		return errGone
	}
	err := l.renewer.send(ctx, l.keys.grant, deadline, func(ctx context.Context, client redis.UniversalClient) error {
		l.scripts = scripter{UniversalClient: client, master: l.master} // a Cluster client finds a new master sooner without a pipeline
		err := l.granted.Refresh(ctx, ttl, nil)
		if err == nil {
			l.extendHistory(ctx, client)
		}
		return wrap("locking: renew", err)
	})
	if errors.Is(err, redislock.ErrNotObtained) {
		l.noteLoss()
		return errGone
	}
	return err
}

// extendHistory resets the TTLs of the fencing token counter and of the copy of the lock.
func (l *masterLock) extendHistory(ctx context.Context, client redis.UniversalClient) {
	// Use only half of the remaining time. Pipelines may have a separate connection pool, and a dead connection in it
	// must not make the renewal time out.
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadlineOf(ctx))/2)
	defer cancel()
	pipe := client.Pipeline()
	pipe.Expire(ctx, l.keys.grant, historyTTL)
	pipe.ExpireGT(ctx, l.keys.fence, historyTTL) // a counter that is ahead of the clock has a longer TTL
	_, _ = pipe.Exec(ctx)                        // the lease is valid even if this fails
}

// These constants name the values of a release's argument wake, which says whether the release wakes a waiter.
const (
	withWakeUp    = true
	withoutWakeUp = false
)

// releaseNowOrLater releases the lock. If the master does not confirm that, it retries the release in the
// background.
func (l *masterLock) releaseNowOrLater(ctx context.Context, wake bool) error {
	err := l.release(ctx, wake)
	if rediserr.MayBeTransient(err) {
		l.leftovers.add(l, func(ctx context.Context) error { return l.release(ctx, withWakeUp) })
	}
	return err
}

// release deletes the lock, and wakes a waiter in the same round trip if wake is true. It returns
// errGone if the master did not have the lock.
func (l *masterLock) release(ctx context.Context, wake bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	if l.granted == nil && !l.mayArriveLate {
		if l.freed { // a renewal has found that the first try succeeded
			return nil
		}
		return errGone
	}

	l.scripts = l.newScripter(nothingBehind)
	l.scripts.noRetry = true // a retry after a lost reply would find no lock, as if the lease had been lost
	if wake {
		l.scripts.behind = func(pipe redis.Pipeliner) { addWakeUp(ctx, pipe, l.keys.queue, l.keys.permit) }
	}
	deleted, err := l.delete(ctx)
	l.freed = l.freed || deleted || rediserr.MayHaveRun(err)
	if err != nil || l.freed {
		return wrap("locking: release", err)
	}
	if l.granted != nil {
		l.noteLoss()
	}
	return errGone
}

// delete deletes the lock, and reports whether the master had it.
func (l *masterLock) delete(ctx context.Context) (deleted bool, _ error) {
	if l.mayArriveLate {
		return revoke(ctx, &l.scripts, l.keys, l.token)
	}
	err := l.granted.Release(ctx)
	if errors.Is(err, redislock.ErrLockNotHeld) {
		return false, nil
	}
	return err == nil, err
}
