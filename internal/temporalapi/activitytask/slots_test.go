package activitytask

import (
	"context"
	"testing"
	"testing/synctest"
)

// takesTask reserves a slot as the SDK does before it polls, and reports whether it got one.
func takesTask(slots *Slots) bool { return slots.TryReserveSlot(nil) != nil }

func TestSlots_let_others_run_while_an_attempt_waits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		slots := NewSlots(1, 10)
		waiter, other := Slot{slots: slots}, Slot{slots: slots}
		if !takesTask(slots) {
			t.Fatal("the worker takes no task")
		}
		if !waiter.TryTake() {
			t.Fatal("the first attempt gets no slot")
		}
		if takesTask(slots) {
			t.Fatal("a worker with one slot takes a second task")
		}

		polled := make(chan error)
		go func() {
			_, err := slots.ReserveSlot(context.Background(), nil)
			polled <- err
		}()
		waiter.StepAside()
		if err := <-polled; err != nil {
			t.Fatalf("got %v; want the worker to take another task", err)
		}
		if !other.TryTake() {
			t.Fatal("the other task gets no slot while the first one waits")
		}

		resumed := make(chan error, 1)
		go func() { resumed <- waiter.Take(context.Background()) }()
		synctest.Wait()
		if len(resumed) > 0 {
			t.Fatal("two attempts run in one slot")
		}
		other.Leave()
		slots.ReleaseSlot(nil)
		if err := <-resumed; err != nil {
			t.Errorf("got %v; want the first attempt to have the slot again", err)
		}
		if takesTask(slots) {
			t.Error("the worker takes another task while its only slot is taken")
		}
	})
}

func TestSlots_take_no_more_tasks_while_too_many_attempts_wait(t *testing.T) {
	t.Parallel()
	const mostWaiting = 3
	slots := NewSlots(1, mostWaiting)
	for n := range mostWaiting {
		if !takesTask(slots) {
			t.Fatalf("the worker takes no task while %d attempts wait", n)
		}
		attempt := Slot{slots: slots}
		attempt.StepAside()
	}
	if takesTask(slots) {
		t.Errorf("the worker takes another task while %d attempts wait", mostWaiting)
	}
}
