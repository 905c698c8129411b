package locking

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

func TestLock_is_granted_by_a_majority(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		masters string // each is up, down, or held by another
		want    error
		text    string
	}{
		"one":                             {masters: "u"},
		"one that is down":                {masters: "d", want: ErrUnavailable, text: "refused"},
		"one that is held":                {masters: "h", want: errHeld},
		"three":                           {masters: "uuu"},
		"one of three down":               {masters: "udu"},
		"two of three down":               {masters: "dud", want: ErrUnavailable, text: "2 of 3 masters failed"},
		"one of three held":               {masters: "huu"},
		"two of three held":               {masters: "huh", want: errHeld},
		"two of three held, one down":     {masters: "hhd", want: errHeld},
		"one of three held, one down":     {masters: "hdu", want: errHeld},
		"one of three held, two down":     {masters: "hdd", want: ErrUnavailable, text: "2 of 3 masters failed"},
		"two of five down, one held":      {masters: "ddhuu", want: errHeld},
		"one of five down, one held":      {masters: "dhuuu"},
		"three of five down, others held": {masters: "ddhdh", want: ErrUnavailable, text: "3 of 5 masters failed"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEmbeddedQuorum(t, len(test.masters))
			up := 0
			for i, state := range test.masters {
				switch state {
				case 'u':
					up++
				case 'd':
					e.setFault(unreachable, i)
				case 'h':
					_ = e.servers[i].Set(e.keys.lock, newToken())
				}
			}
			l, err := e.obtain()
			if !errors.Is(err, test.want) || err != nil && !strings.Contains(err.Error(), test.text) {
				t.Fatalf("got %v; want %v with %q", err, test.want, test.text)
			}
			if err != nil {
				up = 0 // a minority is undone, or a few such attempts could keep everybody from a majority
			}
			if n := e.mastersWith(l); n != up {
				t.Errorf("%d masters have the lock; want %d", n, up)
			}
		})
	}
}

func TestLock_gets_the_highest_fence_in_one_round_trip(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 3)
	for i, server := range e.servers { // their clocks differ a little
		server.SetTime(time.Now().Add(time.Duration(i) * 25 * time.Millisecond))
	}
	last := e.acquire()
	e.release(last)
	var raised atomic.Bool
	for _, m := range e.masters {
		m.client.AddHook(commandHook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
			if len(cmds) == 2 && cmds[0].Name() == "zadd" { // see quorum.raise
				raised.Store(true)
			}
			return send(ctx, cmds)
		}))
	}
	next := e.acquire()
	e.release(next)
	if next.fence <= last.fence || raised.Load() {
		t.Errorf("got fence %d after %d, with a second round trip: %t", next.fence, last.fence, raised.Load())
	}
	if _, err := e.servers[0].ZAdd(e.keys.fence, 1<<51, fenceMember); err != nil {
		t.Fatal(err)
	}
	e.setFault(unreachable, 2)
	if l := e.acquire(); l.fence <= 1<<51 || !raised.Load() {
		t.Errorf("got fence %d, raised on the others: %t; want more than the counter of one master", l.fence, raised.Load())
	}
}

func TestLock_is_not_granted_without_a_fence(t *testing.T) {
	t.Parallel()
	farFuture := time.Date(2256, 1, 1, 0, 0, 0, 0, time.UTC)
	for name, test := range map[string]struct {
		prepare func(*miniredis.Miniredis, lockKeys)
		text    string
	}{
		"the fence key has another type": {func(s *miniredis.Miniredis, k lockKeys) { _ = s.Set(k.fence, "x") }, "WRONGTYPE"},
		"the fence is beyond 2^53":       {func(s *miniredis.Miniredis, k lockKeys) { _, _ = s.ZAdd(k.fence, 1<<54, fenceMember) }, "out of range"},
		"its clock is wrong":             {func(s *miniredis.Miniredis, _ lockKeys) { s.SetTime(farFuture) }, "set the server's clock"},
	} {
		e := newEmbeddedQuorum(t, 1)
		test.prepare(e.servers[0], e.keys)
		l, err := e.obtain()
		if err == nil || !strings.Contains(err.Error(), test.text) || e.mastersWith(l) != 0 {
			t.Errorf("%s: got %v, and %d locks; want %q and none", name, err, e.mastersWith(l), test.text)
		}
	}
}

// A new counter would start at the clock, below the raised one.
func TestFence_that_was_raised_ahead_of_the_clock_does_not_expire_before_it(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 1)
	const ahead = 72 * time.Hour
	raised := uint64(time.Now().Add(ahead).UnixMicro())
	wantErr(t, e.raise(e.ctx(), e.keys, raised), nil)
	if l := e.acquire(); l.fence <= raised {
		t.Errorf("got fence %d; want more than %d", l.fence, raised)
	}
	if ttl := e.servers[0].TTL(e.keys.fence); ttl < ahead+historyTTL-time.Minute {
		t.Errorf("the counter lives for %v; want %v", ttl, ahead+historyTTL)
	}
}

func TestRenew_needs_a_majority_that_had_the_lock_without_interruption(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		missing []int    // masters that did not grant it
		steps   []string // masters that lose it before each renewal; x: all but master 2 are unreachable
		want    []error
	}{
		"no master loses it":     {steps: []string{""}, want: []error{nil}},
		"one loses it each time": {steps: []string{"1", "2", "0"}, want: []error{nil, nil, nil}},
		"two lose it":            {steps: []string{"01"}, want: []error{errGone}},
		"one of two loses it":    {missing: []int{2}, steps: []string{"0"}, want: []error{errGone}},
		"one that joined counts": {missing: []int{2}, steps: []string{"", "0"}, want: []error{nil, nil}},
		"two are unreachable":    {steps: []string{"x", ""}, want: []error{ErrUnavailable, nil}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEmbeddedQuorum(t, 3)
			e.setFault(unreachable, test.missing...)
			l := e.acquire()
			e.setFault(healthy, test.missing...)
			var err error
			for i, lost := range test.steps {
				e.setFault(healthy, 0, 1)
				if lost == "x" {
					e.setFault(unreachable, 0, 1)
				}
				for master, server := range e.servers {
					if strings.Contains(lost, fmt.Sprint(master)) {
						server.FlushAll()
					}
				}
				err = l.renew(e.ctx(), DefaultTTL)
				wantErr(t, err, test.want[i])
				e.tasks.Wait()
			}
			if n := e.mastersWith(l); err == nil && n != 3 {
				t.Errorf("%d masters have the lock; want 3", n)
			}
			wantErr(t, l.release(e.ctx()), err)
			e.tasks.Wait()
			if n := e.mastersWith(l); n != 0 {
				t.Errorf("%d masters have the lock after its release; want none", n)
			}
		})
	}
}

// A release that finds no lock reports a lost lease, unless an earlier release may have deleted the lock.
func TestRelease_returns_whether_the_lease_was_held_until_then(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		lost        bool // the masters lose the lock first
		fault       int32
		first, then error
	}{
		"it is held":                           {},
		"it is lost":                           {lost: true, first: errGone, then: errGone},
		"it is lost, and a release is refused": {lost: true, fault: refusing, first: ErrUnavailable, then: errGone},
		"it is held, and a release is refused": {fault: refusing, first: ErrUnavailable},
		"the reply to the release is lost":     {fault: replyLost, first: ErrUnavailable},
	} {
		for _, masters := range []int{1, 3} {
			e := newEmbeddedQuorum(t, masters)
			e.release(e.acquire()) // the servers know the scripts
			l := e.acquire()
			for i, server := range e.servers {
				e.setFault(test.fault, i)
				if test.lost {
					server.Del(e.keys.lock)
				}
			}
			first := l.release(e.ctx())
			e.tasks.Wait()
			for i := range e.servers {
				e.setFault(healthy, i)
			}
			if then := l.release(e.ctx()); !errors.Is(first, test.first) || !errors.Is(then, test.then) {
				t.Errorf("%s, %d masters: got %v, then %v; want %v, then %v", name, masters, first, then, test.first, test.then)
			}
			e.tasks.Wait()
		}
	}
}

// The host's client may retry commands, and a Cluster client always does. The second try of a release would
// find no lock and report a lost lease.
func TestClient_does_not_retry_a_release(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(addr string) redis.UniversalClient{
		"one server": func(addr string) redis.UniversalClient {
			return redis.NewClient(&redis.Options{Addr: addr, MaxRetries: 3})
		},
		"a Cluster": func(addr string) redis.UniversalClient {
			all := []redis.ClusterSlot{{Start: 0, End: 16383, Nodes: []redis.ClusterNode{{Addr: addr}}}}
			return redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return all, nil }})
		},
	} {
		for _, masters := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s/%d masters", name, masters), func(t *testing.T) {
				t.Parallel()
				e := newEmbeddedQuorum(t, masters)
				var proxies []*faultproxy.Proxy
				for i, server := range e.servers {
					proxies = append(proxies, faultproxy.Start(t, server.Addr()))
					client := connect(proxies[i].Addr())
					t.Cleanup(func() { _ = client.Close() })
					e.masters[i] = e.newMaster(client, 0)
				}
				e.release(e.acquire()) // the servers know the scripts
				l := e.acquire()
				for _, proxy := range proxies {
					proxy.LoseReplies()
				}
				wantErr(t, l.release(e.ctx()), ErrUnavailable)
				e.tasks.Wait()
				if e.mastersWith(l) != 0 {
					t.Error("the release was not executed")
				}
				wantErr(t, l.release(e.ctx()), nil)
			})
		}
	}
}

// A restarted server may have forgotten a lock. It breaks all connections, so the uptime is not needed for each
// request.
func TestLock_asks_for_the_uptime_after_each_new_connection(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 1)
	proxy := faultproxy.Start(t, e.servers[0].Addr())
	client := dial(t, proxy.Addr())
	e.masters[0] = e.newMaster(client, time.Minute)
	uptime, asked := "62", 0
	client.AddHook(commandHook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		err := send(ctx, cmds)
		for _, cmd := range cmds {
			if info, ok := cmd.(*redis.InfoCmd); ok {
				asked++
				err = nil
				info.SetErr(nil)
				info.SetVal(map[string]map[string]string{"Server": {"uptime_in_seconds": uptime}})
			}
		}
		return err
	}))
	for range 10 {
		e.release(e.acquire())
	}
	if asked > 2 { // pipelines have connections of their own
		t.Errorf("asked for the uptime %d times; want once for each connection", asked)
	}
	proxy.Reset()
	uptime = "60" // perhaps less
	_, err := e.obtain()
	for errors.Is(err, ErrUnavailable) { // the old connection
		_, err = e.obtain()
	}
	if refused, ok := errors.AsType[*refusal](err); !ok || refused.grantsIn == 0 {
		t.Errorf("after a restart: got %v; want a quarantine", err)
	}
}
