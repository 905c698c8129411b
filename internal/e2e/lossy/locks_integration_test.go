//go:build integration

package lossy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
)

const renewEvery = 20 * time.Millisecond

// exclusion checks the promises of package locking for a lock or limit; see resource. It also checks that no lease is lost
// while the masters can be reached, and that none is left behind.
type exclusion struct {
	masters   int
	resources int  // how many locks or limits the processes use concurrently
	steps     int  // of each process on each resource
	permits   int  // 0 for a lock
	isLowered bool // a permit above the limit is held all the time
	isHold    bool // each lease becomes a hold
	isHasty   bool // nobody waits for a release, and holders release immediately
	isCutOff  bool // leases are short, and one process loses the masters while it has one
}

func (e exclusion) run(t *trial) {
	var addrs []string
	for range e.masters {
		addrs = append(addrs, t.startRedis())
	}
	operator := e.openProcess(t, addrs)
	// A late request can be revoked only by a master that knows the scripts.
	warmUp(t, operator)
	var processes []*process
	for i := range max(e.permits, 1) + 3 {
		processes = append(processes, e.openProcess(t, addrs))
		processes[i].waits = i%2 == 0
	}

	var grants atomic.Int64
	var aboveLimit []*locking.Lease
	for i := range e.resources {
		r := &resource{trial: t, name: fmt.Sprint("r", i), capacity: max(e.permits, 1), grants: &grants, last: make(map[int]holder)}
		var options []locking.Option
		switch {
		case e.isLowered:
			options = append(options, locking.WithPlaces(e.permits), locking.WithHighestPlace(e.permits+1))
			aboveLimit = append(aboveLimit, acquireHighest(t, operator, r.name, e.permits+1))
			r.enter(aboveLimit[i])
		case e.permits > 0:
			options = append(options, locking.WithPlaces(e.permits))
		case e.isHasty: // counters that are ahead of the clock differ much more often between the masters
			must(t, operator.Raise(t.Context(), r.name, uint64(time.Now().Add(30*time.Minute).UnixMicro())))
		}
		for _, p := range processes {
			c := &contender{resource: r, process: p, isHasty: e.isHasty, options: options}
			switch {
			case e.isHold:
				t.addClient(e.steps, c.useHold)
			case e.isCutOff && p == processes[0]:
				c.acquireAndLoseMasters()
			case e.isCutOff:
				t.addClient(e.steps, c.useLeaseAfterExpiry)
			default:
				t.addClient(e.steps, c.useLease)
			}
		}
	}
	grants.Store(0)
	t.run()
	t.wantSome("grants", grants.Load())

	for _, lease := range aboveLimit {
		_ = lease.Release(t.Context()) // after an error, the manager retries in the background
	}
	var held []locking.Held
	testinfra.Eventually(t, "no lease is left", func() bool {
		var err error
		held, err = operator.List(t.Context())
		return err == nil && len(held) == 0
	}, func() string { return fmt.Sprintf("%+v", held) })
}

// process is a lock manager with connections of its own.
type process struct {
	*locking.Manager
	waits bool                // for a release; the other processes try to overtake it
	links []*faultproxy.Proxy // to each master, if the process can be cut off
}

func (p *process) hasShortLeases() bool { return p.links != nil }

// openProcess returns a process whose leases outlast the test, so that a leak shows, unless they are meant to expire.
func (e exclusion) openProcess(t *trial, addrs []string) *process {
	p := new(process)
	retries := -1 // as in the plugin
	if t.oneIn(3) {
		retries = 1 // as with a program's own client
	}
	var masters []redis.UniversalClient
	for _, addr := range addrs {
		if e.isCutOff {
			link := faultproxy.Start(t, addr)
			p.links, addr = append(p.links, link), link.Addr()
		}
		masters = append(masters, t.connectWith(redisstate.Options{URL: "redis://" + addr, MaxRetries: retries}))
	}
	options := locking.Options{
		Namespace: "lossy", TTL: time.Hour, RenewEvery: renewEvery, Wait: 100 * time.Millisecond, Quarantine: -1,
	}
	if e.isCutOff {
		options.TTL = locking.MinTTL
	}
	var err error
	p.Manager, err = locking.NewQuorum(masters, options)
	must(t, err)
	t.Cleanup(func() { _ = p.Close(context.Background()) })
	return p
}

// warmUp acquires and releases a lock. It allows for a starved process, which can miss the timeout of a request.
func warmUp(t *trial, p *process) {
	testinfra.Eventually(t, "the masters respond in time", func() bool {
		lease, err := p.Acquire(t.Context(), "warm-up", locking.WithTTL(time.Hour))
		if err == nil {
			err = lease.Release(t.Context())
		}
		if errors.Is(err, locking.ErrUnavailable) || errors.Is(err, locking.ErrNotAcquired) { // the latter until a late release is done
			t.Log(err)
			return false
		}
		must(t, err)
		return true
	})
}

// acquireHighest acquires the highest permit of a limit.
func acquireHighest(t *trial, p *process, name string, permits int) *locking.Lease {
	for {
		lease, err := p.Acquire(t.Context(), name, locking.WithPlaces(permits))
		must(t, err)
		if lease.Place() == permits {
			return lease
		}
		must(t, lease.Release(t.Context()))
	}
}

// contender is one process that uses one resource again and again.
type contender struct {
	*resource
	process *process
	isHasty bool
	options []locking.Option

	lost   *locking.Lease // the last lease, if it has ended without a release
	claims int
}

// useLease acquires a lease, and releases it or lets its deadline pass.
func (c *contender) useLease() {
	options := slices.Clone(c.options)
	hasDeadline := !c.isHasty && c.oneIn(8)
	if hasDeadline {
		options = append(options, locking.WithDeadline(time.Now().Add(30*time.Millisecond)))
	}
	if c.isHasty || !c.process.waits {
		options = append(options, locking.WithWait(0))
	}
	lease, err := c.process.Acquire(c.Context(), c.name, options...)
	if err != nil {
		return
	}
	predecessor := c.enter(lease)
	if lease.Follows(c.lost) && predecessor != nil && predecessor.Fence() > c.lost.Fence() {
		c.Errorf("%s: the token %d follows %d, although %d came in between", c.name, lease.Fence(), c.lost.Fence(), predecessor.Fence())
	}
	c.lost = nil
	if hasDeadline {
		<-lease.Context().Done()
		c.lost = lease
		return
	}

	if !c.isHasty {
		c.pauseUpTo(4 * renewEvery)
	}
	if err := lease.Release(c.Context()); errors.Is(err, locking.ErrNotHeld) && !c.process.hasShortLeases() {
		c.Errorf("%s: a lease was lost: %v", c.name, err)
	}
}

// acquireAndLoseMasters acquires a lease, and cuts its process off, so that the lease has to expire.
func (c *contender) acquireAndLoseMasters() {
	lease, err := c.process.Acquire(c.Context(), c.name)
	for err != nil { // a busy machine can miss the short TTL
		lease, err = c.process.Acquire(c.Context(), c.name)
	}
	c.enter(lease)
	for _, link := range c.process.links {
		link.ResetCommands()
	}
}

// useLeaseAfterExpiry is useLease, but the first step lasts until some process has got the lock.
func (c *contender) useLeaseAfterExpiry() {
	for c.useLease(); c.grants.Load() == 0 && !c.Failed(); c.useLease() {
		c.pauseUpTo(20 * time.Millisecond)
	}
}
