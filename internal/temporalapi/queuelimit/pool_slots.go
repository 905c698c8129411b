package queuelimit

import (
	"context"
	"slices"
	"time"

	"go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/slotinfo"
	"github.com/compozy/temporal-redis/locking"
)

// idleAfter is how long a permit may stay unused before it is released: while its poll gets no task, or while no
// attempt claims it for the task that has arrived.
const idleAfter = time.Second

// slot is a slot that the SDK has reserved. The pool's mutex guards it.
type slot struct {
	inner     *worker.SlotPermit
	lease     *locking.Lease // the slot's permit; nil if the slot never had one, or it was claimed or released
	grantedOf int            // the limit's concurrency when Redis granted the lease; 0 if the slot never had a lease
	opened    time.Time
	hasTask   bool
	isIdle    bool // its poll has had no task for idleAfter
	idle      *time.Timer
}

func (s *slot) takeLease() *locking.Lease {
	lease := s.lease
	s.lease = nil
	return lease
}

var _ worker.SlotSupplier = (*Pool)(nil)

// ReserveSlot implements worker.SlotSupplier. It returns only errors of the inner supplier or of ctx, because the SDK's
// pollers do not handle other errors well.
func (p *Pool) ReserveSlot(ctx context.Context, info worker.SlotReservationInfo) (*worker.SlotPermit, error) {
	inner, err := p.inner.ReserveSlot(ctx, info)
	if err != nil || inner == nil {
		return nil, err // pass a nil permit on, so that the SDK reports it
	}
	granted := make(chan *slot, 1)
	p.mu.Lock()
	p.pollers = append(p.pollers, granted)
	p.mu.Unlock()
	p.wakeSupplier()

	select {
	case s := <-granted:
		s.inner = inner
		return &worker.SlotPermit{UserData: s}, nil
	case <-p.stopping: // release the inner slot now, or the stopping worker would wait for it
	case <-ctx.Done():
	}

	p.mu.Lock()
	if wasWaiting := remove(&p.pollers, granted); !wasWaiting {
		p.endSlot(<-granted)
	}
	p.mu.Unlock()
	p.inner.ReleaseSlot(slotinfo.New(info, inner, slotinfo.Unused))
	<-ctx.Done()
	return nil, ctx.Err()
}

// TryReserveSlot implements worker.SlotSupplier. It reserves nothing: an eager activity would overtake the backlog.
func (*Pool) TryReserveSlot(worker.SlotReservationInfo) *worker.SlotPermit { return nil }

// MarkSlotUsed implements worker.SlotSupplier.
func (p *Pool) MarkSlotUsed(info worker.SlotMarkUsedInfo) {
	s := slotOf(info.Permit())
	p.mu.Lock()
	s.hasTask = true
	s.idle.Reset(idleAfter)
	p.mustRegister = false
	p.mu.Unlock()
	p.inner.MarkSlotUsed(slotinfo.New(info, s.inner, slotinfo.TaskProcessed))
}

// ReleaseSlot implements worker.SlotSupplier.
func (p *Pool) ReleaseSlot(info worker.SlotReleaseInfo) {
	s := slotOf(info.Permit())
	p.mu.Lock()
	p.endSlot(s)
	p.mu.Unlock()
	p.inner.ReleaseSlot(slotinfo.New(info, s.inner, slotinfo.Reason(info.Reason())))
}

// MaxSlots implements worker.SlotSupplier.
func (p *Pool) MaxSlots() int { return p.inner.MaxSlots() }

func slotOf(permit *worker.SlotPermit) *slot {
	return permit.UserData.(*slot) //nolint:errcheck // the SDK passes only what ReserveSlot has returned
}

// The callers of the methods below hold the mutex.

func (p *Pool) newSlot(lease *locking.Lease, grantedOf int) *slot {
	p.lastWaiter = time.Time{}
	s := &slot{lease: lease, grantedOf: grantedOf, opened: time.Now()}
	s.idle = time.AfterFunc(idleAfter, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.noteIdle(s)
	})
	p.slots = append(p.slots, s)
	return s
}

// noteIdle handles a slot that has been unused for too long: no attempt has claimed its task's permit, or its poll has
// got no task. Such a poll loses its permit, but stays open and in p.slots.
func (p *Pool) noteIdle(s *slot) {
	if s.hasTask {
		p.endSlot(s)
		return
	}
	s.isIdle = true
	p.expectsBacklog = false
	p.releaseLeaseOf(s)
	p.wakeSupplier()
}

// noteArrival stops tracking the slot of a task whose attempt has a permit now, or waits for one. The SDK does not say
// which slot that is, so any slot without a lease will do. A task that was there before its poll comes from a backlog.
func (p *Pool) noteArrival(task Task) {
	if !task.HadPermit {
		p.lastPriority = task.Priority
	}
	i := slices.IndexFunc(p.slots, func(s *slot) bool { return s.hasTask && s.lease == nil })
	if i < 0 {
		return
	}
	if task.Scheduled.Before(p.slots[i].opened) {
		p.expectsBacklog = true
	}
	if p.slots[i].grantedOf == 0 { // no poll has announced this task's expected tokens
		p.expectTask()
	}
	p.endSlot(p.slots[i])
}

func (p *Pool) expectTask() { p.res.View.Expect(p.id.Name, p.base, p.usual.expected()) }

func (p *Pool) releaseLeaseOf(s *slot) {
	if s.lease != nil {
		p.release(s.takeLease())
	}
}

// releaseUnclaimed releases the leases of the slots that match.
func (p *Pool) releaseUnclaimed(match func(*slot) bool) {
	for _, s := range slices.Clone(p.slots) {
		if match(s) {
			p.releaseLeaseOf(s)
		}
	}
}

// endSlot stops tracking a slot, and releases its permit if it still has one. It is called once neither a poll nor a
// newly arrived task needs the slot's permit.
func (p *Pool) endSlot(s *slot) {
	s.idle.Stop()
	p.releaseLeaseOf(s)
	if remove(&p.slots, s) {
		p.wakeSupplier()
	}
}

// mayPoll reports whether a poller waits, and may open a poll once the limit has a free permit.
func (p *Pool) mayPoll(state limits.State) bool {
	isWanted := p.expectsBacklog || p.lacksPoll()
	return isWanted && p.hasPoller() && state.Reason == limits.Open && !state.Paced
}

// mayPollToRegister reports whether a waiting poller may poll without a permit, even in an outage, so that Temporal
// learns of the worker's build. See UseVersioning.
func (p *Pool) mayPollToRegister() bool { return p.mustRegister && p.lacksPoll() && p.hasPoller() }

func (p *Pool) hasPoller() bool { return len(p.pollers) > 0 && !p.isStopping }

// lacksPoll reports whether the worker needs to open a poll even if there is no backlog. Usually one open poll is
// enough. With poller groups, each group needs its own, so the worker opens another whenever all open polls are idle.
func (p *Pool) lacksPoll() bool {
	return !slices.ContainsFunc(p.slots, func(s *slot) bool { return s.hasTask || !s.isIdle || !p.hasGroups })
}
