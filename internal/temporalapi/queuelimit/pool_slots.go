package queuelimit

import (
	"context"
	"slices"
	"time"

	"go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/temporalapi/slotinfo"
	"github.com/compozy/temporal-redis/locking"
)

// idleAfter is how long a poll keeps its permit without a task, and a task without an attempt that claims it.
const idleAfter = time.Second

// slot is a slot that the SDK has reserved. The pool's mutex guards it.
type slot struct {
	inner     *worker.SlotPermit
	lease     *locking.Lease // nil once it was claimed or released
	grantedOf int            // the concurrency under which Redis granted the lease
	hasTask   bool
	idle      *time.Timer
}

var _ worker.SlotSupplier = (*Pool)(nil)

// ReserveSlot implements worker.SlotSupplier. It fails only with the inner supplier or with ctx: the SDK's
// pollers take other errors badly.
func (p *Pool) ReserveSlot(ctx context.Context, info worker.SlotReservationInfo) (*worker.SlotPermit, error) {
	inner, err := p.inner.ReserveSlot(ctx, info)
	if err != nil || inner == nil {
		return nil, err // the SDK reports a nil permit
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
	case <-ctx.Done():
	}

	p.mu.Lock()
	if wasWaiting := remove(&p.pollers, granted); !wasWaiting {
		p.endSlot(<-granted)
	}
	p.mu.Unlock()
	p.inner.ReleaseSlot(slotinfo.New(info, inner, slotinfo.Unused))
	return nil, ctx.Err()
}

// TryReserveSlot implements worker.SlotSupplier. It reserves nothing: an eager activity would overtake the backlog.
func (*Pool) TryReserveSlot(worker.SlotReservationInfo) *worker.SlotPermit { return nil }

// MarkSlotUsed implements worker.SlotSupplier.
func (p *Pool) MarkSlotUsed(info worker.SlotMarkUsedInfo) {
	s := slotOf(info.Permit())
	p.mu.Lock()
	s.hasTask = true
	if s.lease != nil {
		s.idle.Reset(idleAfter)
	} else {
		p.endSlot(s)
	}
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
	s := &slot{lease: lease, grantedOf: grantedOf}
	s.idle = time.AfterFunc(idleAfter, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.releaseLeaseOf(s)
	})
	p.slots = append(p.slots, s)
	return s
}

// takeLease takes the lease from a slot. A poll stays in the list, because it keeps the worker from opening others.
func (p *Pool) takeLease(s *slot) *locking.Lease {
	lease := s.lease
	s.lease = nil
	s.idle.Stop()
	if s.hasTask {
		remove(&p.slots, s)
	}
	return lease
}

func (p *Pool) releaseLeaseOf(s *slot) {
	if s.lease != nil {
		p.release(p.takeLease(s))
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

// endSlot forgets a slot that is neither an open poll nor a task with a permit any more.
func (p *Pool) endSlot(s *slot) {
	p.releaseLeaseOf(s)
	if remove(&p.slots, s) {
		p.wakeSupplier()
	}
}

// mayPoll reports whether a poller waits, and may open a poll once it has a permit.
func (p *Pool) mayPoll() bool {
	pollWithoutPermit := slices.ContainsFunc(p.slots, func(s *slot) bool { return s.lease == nil })
	return len(p.pollers) > 0 && !pollWithoutPermit && !p.stopping
}
