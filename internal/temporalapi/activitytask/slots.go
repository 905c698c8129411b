package activitytask

import (
	"context"
	"sync"

	"go.temporal.io/sdk/worker"
	"golang.org/x/sync/semaphore"
)

// Slots is the slot supplier for the activities of one worker. It is the SDK's fixed one, except that
// attempts which wait do not count.
//
// The SDK reserves a slot before it polls, and keeps it until the report. That permit says how many tasks
// the worker takes. An attempt that has waited needs more than a permit to run its code: there may be
// others by now, and polls that are open. So code is counted apart.
type Slots struct {
	size, mostWaiting int
	code              *semaphore.Weighted // of size: attempts that run their code

	mu      sync.Mutex
	permits int           // that the SDK has: for polls and for all attempts
	waiting int           // attempts
	freed   chan struct{} // is closed when a permit may have become free; nil: nobody waits for one
}

var _ worker.SlotSupplier = (*Slots)(nil)

// NewSlots returns a supplier of size slots. It takes no more tasks while mostWaiting attempts wait.
func NewSlots(size, mostWaiting int) *Slots {
	return &Slots{size: size, mostWaiting: mostWaiting, code: semaphore.NewWeighted(int64(size))}
}

// ReserveSlot implements worker.SlotSupplier.
func (s *Slots) ReserveSlot(ctx context.Context, _ worker.SlotReservationInfo) (*worker.SlotPermit, error) {
	for {
		permit, freed := s.reserve()
		if permit != nil {
			return permit, nil
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// TryReserveSlot implements worker.SlotSupplier.
func (s *Slots) TryReserveSlot(worker.SlotReservationInfo) *worker.SlotPermit {
	permit, _ := s.reserve()
	return permit
}

// reserve returns a permit, or else a channel that tells when to try again.
func (s *Slots) reserve() (*worker.SlotPermit, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.permits-s.waiting < s.size && s.waiting < s.mostWaiting {
		s.permits++
		return new(worker.SlotPermit), nil
	}
	if s.freed == nil {
		s.freed = make(chan struct{})
	}
	return nil, s.freed
}

// MarkSlotUsed implements worker.SlotSupplier.
func (*Slots) MarkSlotUsed(worker.SlotMarkUsedInfo) {}

// ReleaseSlot implements worker.SlotSupplier.
func (s *Slots) ReleaseSlot(worker.SlotReleaseInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.permits--
	s.wakeReservers()
}

// MaxSlots implements worker.SlotSupplier. The SDK subtracts all attempts from it for its metric of
// available slots.
func (s *Slots) MaxSlots() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.size + s.waiting
}

func (s *Slots) countWaiting(change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting += change
	s.wakeReservers()
}

// wakeReservers makes those who wait in ReserveSlot try again. The caller holds mu.
func (s *Slots) wakeReservers() {
	if s.freed != nil {
		close(s.freed)
		s.freed = nil
	}
}

// Slot is the part that one attempt has in the Slots of its worker. The zero value is that of an attempt
// which keeps the SDK's slot whatever it does. It is not safe for concurrent use.
type Slot struct {
	slots *Slots
	state slotState
}

type slotState int

const (
	unused  slotState = iota
	taken             // the attempt may run its code
	waiting           // the worker may take another task in its place
)

// TryTake takes a slot for the attempt's code if one is free, and reports whether it has one.
func (s *Slot) TryTake() bool {
	if s.slots == nil || s.state == taken {
		return true
	}
	if !s.slots.code.TryAcquire(1) {
		return false
	}
	s.enter(taken)
	return true
}

// Take waits for a slot, behind those that began to wait earlier.
func (s *Slot) Take(ctx context.Context) error {
	if s.TryTake() {
		return nil
	}
	s.StepAside()
	if err := s.slots.code.Acquire(ctx, 1); err != nil {
		return err
	}
	s.enter(taken)
	return nil
}

// StepAside lets the worker take another task while this attempt waits.
func (s *Slot) StepAside() { s.enter(waiting) }

// Leave says that the attempt neither runs its code nor waits any more.
func (s *Slot) Leave() { s.enter(unused) }

// enter changes the state. For taken, the caller has acquired the slot.
func (s *Slot) enter(next slotState) {
	if s.slots == nil || next == s.state {
		return
	}
	switch s.state {
	case taken:
		s.slots.code.Release(1)
	case waiting:
		s.slots.countWaiting(-1)
	}
	if next == waiting {
		s.slots.countWaiting(+1)
	}
	s.state = next
}
