package activitytask

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestSlots_let_others_run_while_an_attempt_waits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		slots := NewSlots(1, 10)
		waiter, other := Slot{slots: slots}, Slot{slots: slots}
		if slots.TryReserveSlot(nil) == nil || !waiter.TryTake() || slots.TryReserveSlot(nil) != nil {
			t.Fatal("one slot does not take exactly one task")
		}
		polled := make(chan error)
		go func() {
			_, err := slots.ReserveSlot(context.Background(), nil)
			polled <- err
		}()
		waiter.StepAside()
		if err := <-polled; err != nil || !other.TryTake() {
			t.Fatalf("got %v; want a slot for another task", err)
		}

		resumed := make(chan error, 1)
		go func() { resumed <- waiter.Take(context.Background()) }()
		synctest.Wait()
		if len(resumed) > 0 {
			t.Fatal("two attempts run in one slot")
		}
		other.Leave()
		slots.ReleaseSlot(nil)
		if err := <-resumed; err != nil || slots.TryReserveSlot(nil) != nil {
			t.Errorf("got %v; want the attempt to have the only slot", err)
		}
	})
}

func TestSlots_take_no_more_tasks_while_too_many_attempts_wait(t *testing.T) {
	t.Parallel()
	slots, taken := NewSlots(1, 3), 0
	for ; taken < 10 && slots.TryReserveSlot(nil) != nil; taken++ {
		(&Slot{slots: slots}).StepAside()
	}
	if taken != 3 {
		t.Errorf("the worker took %d tasks that wait; want 3", taken)
	}
}
