package activitytask

import (
	"context"
	"sync"
	"time"

	"go.temporal.io/sdk/worker"
)

// Polls wraps a worker's supplier of activity slots, and lets the worker stop without losing tasks.
//
// When a worker stops, the SDK cancels its open polls, and drops the tasks that have arrived and not started. The
// server counts a task as started once it is on its way, so such a task uses an attempt and waits for its timeout.
// Polls recognizes these polls and tasks by their slots, which the SDK has reserved but not yet marked as used.
type Polls struct {
	worker.SlotSupplier
	drainFor time.Duration

	mu       sync.Mutex
	open     map[*worker.SlotPermit]struct{} // the slots of polls, and of requests for eager activities
	draining bool
	drained  chan struct{} // closed when open becomes empty; nil unless Drain has started to wait
}

// maxDrain bounds Polls.Drain. The polls of an idle task queue stay open for a minute, and have no task to lose.
const maxDrain = time.Second

// WatchPolls wraps the activity slots of a worker's tuner. Its options must have one.
func WatchPolls(o *worker.Options) *Polls {
	p := &Polls{
		SlotSupplier: o.Tuner.GetActivityTaskSlotSupplier(),
		drainFor:     min(o.WorkerStopTimeout, maxDrain),
		open:         make(map[*worker.SlotPermit]struct{}),
	}
	if p.SlotSupplier != nil { // a program's tuner need not have one
		o.Tuner = pollsTuner{WorkerTuner: o.Tuner, polls: p}
	}
	return p
}

type pollsTuner struct {
	worker.WorkerTuner
	polls *Polls
}

func (t pollsTuner) GetActivityTaskSlotSupplier() worker.SlotSupplier { return t.polls }

// Drain gives the open polls a moment to return, and their tasks to start. Call it when the worker stops: the SDK opens
// no more polls by then. Drain uses at most half of the time until ctx's deadline, and leaves the rest for the request
// that reports the stop. A second call returns immediately.
func (p *Polls) Drain(ctx context.Context) {
	drained := make(chan struct{})
	p.mu.Lock()
	mustWait := !p.draining && len(p.open) > 0
	p.draining = true
	if mustWait {
		p.drained = drained
	}
	p.mu.Unlock()
	if !mustWait {
		return
	}

	wait := p.drainFor
	if deadline, isBounded := ctx.Deadline(); isBounded {
		wait = min(wait, time.Until(deadline)/2)
	}
	select {
	case <-drained:
	case <-time.After(wait):
	}
}

// ReserveSlot implements worker.SlotSupplier.
func (p *Polls) ReserveSlot(ctx context.Context, info worker.SlotReservationInfo) (*worker.SlotPermit, error) {
	slot, err := p.SlotSupplier.ReserveSlot(ctx, info)
	p.add(slot)
	return slot, err
}

// TryReserveSlot implements worker.SlotSupplier. A worker that stops asks for no eager activities.
func (p *Polls) TryReserveSlot(info worker.SlotReservationInfo) *worker.SlotPermit {
	p.mu.Lock()
	draining := p.draining
	p.mu.Unlock()
	if draining {
		return nil
	}
	slot := p.SlotSupplier.TryReserveSlot(info)
	p.add(slot)
	return slot
}

// MarkSlotUsed implements worker.SlotSupplier.
func (p *Polls) MarkSlotUsed(info worker.SlotMarkUsedInfo) {
	p.SlotSupplier.MarkSlotUsed(info)
	p.remove(info.Permit())
}

// ReleaseSlot implements worker.SlotSupplier.
func (p *Polls) ReleaseSlot(info worker.SlotReleaseInfo) {
	p.SlotSupplier.ReleaseSlot(info)
	p.remove(info.Permit())
}

func (p *Polls) add(slot *worker.SlotPermit) {
	if slot == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open[slot] = struct{}{}
}

func (p *Polls) remove(slot *worker.SlotPermit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, slot)
	if len(p.open) == 0 && p.drained != nil {
		close(p.drained)
		p.drained = nil
	}
}
