package locking

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// newWarmQuorum returns a quorum whose masters have open connections, and know the scripts.
func newWarmQuorum(t *testing.T, masters int) *embeddedQuorum {
	t.Helper()
	e := newEmbeddedQuorum(t, masters)
	e.release(e.acquire())
	return e
}

// holdBack makes the next request to master i fail. The returned function delivers it.
func (e *embeddedQuorum) holdBack(i int) (deliver func()) {
	var stuck atomic.Pointer[[]redis.Cmder]
	e.masters[i].client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if !stuck.CompareAndSwap(nil, &cmds) {
			return send(ctx, cmds)
		}
		for _, cmd := range cmds {
			cmd.SetErr(io.ErrUnexpectedEOF)
		}
		return io.ErrUnexpectedEOF
	}))
	return func() { e.deliver(i, *stuck.Load()) }
}

func (e *embeddedQuorum) deliver(i int, cmds []redis.Cmder) {
	e.t.Helper()
	client := dial(e.t, e.servers[i].Addr())
	for _, cmd := range cmds {
		if err := client.Do(e.ctx(), cmd.Args()...).Err(); !errors.Is(err, redis.Nil) {
			must(e.t, err)
		}
	}
}

// request requests l once more, and returns when all masters have answered.
func (e *embeddedQuorum) request(l *quorumLock) error {
	defer e.tasks.Wait()
	_, err := l.obtain(e.ctx(), DefaultTTL)
	return err
}

// acquireOnRetry acquires a lock on one master with its second request. The returned function delivers the first one.
func (e *embeddedQuorum) acquireOnRetry(c claim) (_ *quorumLock, deliver func()) {
	e.t.Helper()
	l, deliver := e.lock(c).(*quorumLock), e.holdBack(0)
	wantErr(e.t, e.request(l), ErrUnavailable)
	must(e.t, e.request(l))
	return l, deliver
}

func TestRequest_that_arrives_after_its_retry_leaves_the_permit_alone(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(e *embeddedQuorum){
		"a waiter reserves the permits": func(e *embeddedQuorum) { must(t, e.servers[0].Set(e.space.LimitReserved("r"), "1 slow")) },
		"the lowered limit gets full":   func(e *embeddedQuorum) { e.givePermits(2) },
	} {
		t.Log(name)
		e := newWarmQuorum(t, 1)
		e.keys = keysOf(e.space, "r", 1)
		l, deliver := e.acquireOnRetry(claim{keys: e.keys, search: search{permits: 1, highest: 2}})
		meanwhile(e)
		deliver()
		e.wantOnMasters(l, 1)
	}
}

// The script does not delete the permit of a repeated request, so the caller has to see that the limit is full.
func TestRetry_is_refused_if_a_lowered_limit_has_got_full(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 1)
	s := search{permits: 1, highest: 2, sharedKey: e.space.LimitSearch("r", 1, 2)}
	l := e.lock(claim{keys: keysOf(e.space, "r", 1), search: s}).(*quorumLock)
	e.setFault(replyLost, 0)
	wantErr(t, e.request(l), ErrUnavailable)
	e.setFault(healthy, 0)
	e.givePermits(2)
	_ = e.requestFirstPermit(s) // shares its search
	wantErr(t, e.request(l), errHeld)
}

func TestRequest_that_arrives_after_its_release_keeps_no_lock(t *testing.T) {
	t.Parallel()
	t.Run("its retry was granted", func(t *testing.T) {
		t.Parallel()
		e := newWarmQuorum(t, 1)
		l, deliver := e.acquireOnRetry(claim{keys: e.keys})
		e.release(l)
		deliver()
		e.wantOnMasters(l, 0)
	})
	t.Run("its retry was refused", func(t *testing.T) {
		t.Parallel()
		e := newWarmQuorum(t, 1)
		other := e.acquire()
		l, deliver := e.lock(claim{keys: e.keys}).(*quorumLock), e.holdBack(0)
		wantErr(t, e.request(l), ErrUnavailable)
		wantErr(t, e.request(l), errHeld)
		l.undo()
		e.tasks.Wait()
		e.release(other)
		deliver()
		e.wantOnMasters(l, 0)
	})
	t.Run("go-redis has retried it", func(t *testing.T) {
		t.Parallel()
		e := newEmbeddedQuorum(t, 1)
		proxy := faultproxy.Start(t, e.servers[0].Addr())
		client := redis.NewClient(&redis.Options{Addr: proxy.Addr()})
		t.Cleanup(func() { _ = client.Close() })
		var request []redis.Cmder
		client.AddHook(redistest.OnPipeline(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
			if request == nil && cmds[0].Name() == "evalsha" {
				request = cmds
			}
			return send(ctx, cmds)
		}))
		e.masters[0] = e.newMaster(client, Options{})
		e.release(e.acquire())

		request = nil
		proxy.LoseReplies()
		l := e.acquire()
		proxy.Heal()
		e.release(l)
		e.deliver(0, request)
		e.wantOnMasters(l, 0)
	})
}

func TestRelease_leaves_no_mark_if_all_requests_were_answered_or_never_sent(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 3)
	e.setFault(unreachable, 2)
	l := e.acquire()
	e.setFault(healthy, 2)
	e.release(l)
	for i, server := range e.servers {
		if server.Exists(e.keys.grant + ":" + l.token) {
			t.Errorf("master %d has marked the token as revoked", i)
		}
	}
}

// A renewal that a majority has confirmed restores the lock on the other masters.
func TestLock_is_not_restored_after_ForceRelease(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 3)
	l := e.acquire()
	e.setFault(unreachable, 0, 1) // the operator's requests to these are still in flight
	_ = e.forceRelease(e.ctx(), e.keys, l.token)
	e.setFaultOfAll(healthy)
	must(t, l.renew(e.ctx(), DefaultTTL))
	e.tasks.Wait()
	e.wantOnMasters(l, 2)
}

func TestFollows_with_late_and_repeated_requests(t *testing.T) {
	t.Parallel()
	expire := func(e *embeddedQuorum, masters ...int) {
		for _, i := range masters {
			e.servers[i].Del(e.keys.lock)
		}
	}
	for name, test := range map[string]struct {
		masters int
		play    func(e *embeddedQuorum) (earlier, later *quorumLock)
		want    bool
	}{
		"a request arrives after another holder": {masters: 1, play: func(e *embeddedQuorum) (_, _ *quorumLock) {
			earlier, deliver := e.acquireOnRetry(claim{keys: e.keys})
			expire(e, 0)
			e.release(e.acquire())
			deliver()
			expire(e, 0)
			return earlier, e.acquire()
		}},
		"a request arrives during its lease": {masters: 1, want: true, play: func(e *embeddedQuorum) (_, _ *quorumLock) {
			earlier, deliver := e.acquireOnRetry(claim{keys: e.keys})
			deliver()
			expire(e, 0)
			return earlier, e.acquire()
		}},
		"the later request is granted twice": {masters: 1, want: true, play: func(e *embeddedQuorum) (_, _ *quorumLock) {
			earlier := e.acquire()
			expire(e, 0)
			later := e.acquire()
			must(e.t, e.request(later))
			return earlier, later
		}},
		"the vote for an earlier attempt has expired": {masters: 3, play: func(e *embeddedQuorum) (_, _ *quorumLock) {
			earlier := e.acquire()
			expire(e, 0, 1, 2)
			later := e.lock(claim{keys: e.keys}).(*quorumLock)
			e.setFault(unreachable, 1, 2)
			wantErr(e.t, e.request(later), ErrUnavailable)
			expire(e, 0)
			e.setFault(healthy, 1)
			e.release(e.acquire())
			e.setFault(unreachable, 0)
			e.setFault(healthy, 2)
			must(e.t, e.request(later))
			return earlier, later
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			earlier, later := test.play(newWarmQuorum(t, test.masters))
			if got := later.follows(earlier); got != test.want {
				t.Errorf("got %t; want %t", got, test.want)
			}
		})
	}
}

func TestLowered_limit_is_counted_again_once_a_majority_has_granted_the_permit(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 3)
	e.setFault(unreachable, 2)
	e.masters[0].client.AddHook(redistest.OnPipeline(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		defer e.givePermits(2) // a concurrent request reaches this master just after ours
		return send(ctx, cmds)
	}))
	if refused := e.requestFirstPermit(search{permits: 1, highest: 2}); refused == nil || !refused.split {
		t.Errorf("got %#v; want a refusal after which Acquire retries", refused)
	}
}
