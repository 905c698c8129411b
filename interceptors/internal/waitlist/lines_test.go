package waitlist

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var (
	options  = Options{Horizon: 20 * time.Second, MinNear: 10, MaxPresent: 500}
	provider = Name{Name: "provider", Permits: 5}
)

// nth returns the waiter that was scheduled as number n.
func nth(n int) Waiter {
	return Waiter{Priority: 3, Scheduled: time.Unix(int64(n), 0), Run: fmt.Sprint(n / 100), ID: fmt.Sprint(n)}
}

// inBubble runs a test in virtual time, and checks that the lines forget everything afterwards.
func inBubble(t *testing.T, test func(*testing.T, *Lines)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		lines := New(options)
		test(t, lines)
		<-time.After(MaxDelay + 2*lateness)
		lines.mu.Lock()
		defer lines.mu.Unlock()
		if len(lines.byName) > 0 || lines.present != 0 {
			t.Errorf("%d lines and %d waiters are left", len(lines.byName), lines.present)
		}
	})
}

// fill lets n waiters join a line whose permits are held for this long, and requeues those whose turn is far off.
func fill(lines *Lines, n int, hold time.Duration) (near, far []*Ticket) {
	for i := range n {
		ticket := lines.Join(provider, nth(i))
		lines.Released(provider, hold)
		if turn := ticket.Turn(); turn.IsFar {
			ticket.Requeue(turn.Delay)
			far = append(far, ticket)
		} else {
			near = append(near, ticket)
		}
	}
	return near, far
}

func TestLines_order_by_priority_then_by_age_also_after_a_requeue(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, lines *Lines) {
		urgent := nth(9)
		urgent.Priority = 1
		old := lines.Join(provider, nth(1))
		old.Memo = "published"
		old.Requeue(time.Second)
		tickets := []*Ticket{lines.Join(provider, nth(3)), lines.Join(provider, nth(2)), lines.Join(provider, urgent), lines.Join(provider, nth(1))}
		if got := tickets[3].Memo; got != "published" {
			t.Errorf("got the memo %q after the requeue; want that of the last attempt", got)
		}

		var order []string
		for len(tickets) > 0 {
			first := slices.IndexFunc(tickets, func(t *Ticket) bool { return t.Turn().IsFirst })
			if len(tickets[first].Changed()) == 0 {
				t.Errorf("waiter %s is not told that it is the first", tickets[first].waiter.ID)
			}
			order = append(order, tickets[first].waiter.ID)
			tickets[first].Leave()
			tickets = slices.Delete(tickets, first, first+1)
		}
		if want := []string{"9", "1", "2", "3"}; !slices.Equal(order, want) {
			t.Errorf("got the order %v; want %v", order, want)
		}
	})
}

func TestLines_requeue_waiters_until_shortly_before_their_turn(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, lines *Lines) {
		near, far := fill(lines, 3000, time.Second)
		if len(near) != 100 {
			t.Errorf("%d waiters stay; want the 100 of the next 20 s", len(near))
		}
		for i, ticket := range far {
			turnIn := time.Duration(len(near)+i) * time.Second / 5
			delay := time.Until(ticket.due)
			if delay >= turnIn || delay > MaxDelay || delay < min(turnIn*9/10-options.Horizon, MaxDelay) {
				t.Fatalf("a waiter whose turn comes in %v returns in %v", turnIn, delay)
			}
		}
		for _, ticket := range near {
			ticket.Leave()
		}
	})
}

func TestLines_wake_waiters_only_if_their_turn_comes_sooner_than_expected(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, lines *Lines) {
		near, far := fill(lines, 100, 10*time.Minute)
		woken := make(chan string, len(far))
		for _, ticket := range far {
			ticket.OnWake(time.Until(ticket.due), func(time.Time, func(bool)) time.Time {
				woken <- ticket.waiter.ID
				return time.Now()
			})
		}
		<-time.After(time.Minute)
		if len(woken) > 0 {
			t.Errorf("%d waiters were woken while the line stood still", len(woken))
		}

		for _, ticket := range near {
			ticket.Leave()
			lines.Released(provider, time.Second)
		}
		if len(woken) == 0 || len(woken) > len(near) || <-woken != far[0].waiter.ID {
			t.Errorf("%d waiters were woken when the line had run empty; want the next few", len(woken))
		}
	})
}

func TestLines_wake_a_waiter_behind_a_batch_that_was_terminated(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, lines *Lines) {
		near, far := fill(lines, 1501, time.Second)
		for _, ticket := range far {
			ticket.OnWake(time.Until(ticket.due), func(_ time.Time, done func(isGone bool)) time.Time {
				go done(true)
				return time.Now()
			})
		}
		woken := make(chan struct{})
		far[len(far)-1].OnWake(time.Until(far[len(far)-1].due), func(time.Time, func(bool)) time.Time {
			close(woken)
			return time.Now()
		})
		for _, ticket := range near {
			ticket.Leave()
		}
		select {
		case <-woken:
		case <-time.After(10 * time.Second):
			t.Error("the only live waiter is not woken")
		}
	})
}

func TestLines_hand_back_all_waiters_from_the_front(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, lines *Lines) {
		near, far := fill(lines, 100, 10*time.Minute)
		var woken []*Ticket
		for _, ticket := range far {
			ticket.OnWake(time.Until(ticket.due), func(_ time.Time, done func(isGone bool)) time.Time {
				woken = append(woken, ticket)
				time.AfterFunc(time.Second, func() { done(false) })
				return time.Now()
			})
		}
		began := time.Now()
		lines.HandBack(t.Context())
		rounds := (len(far) + concurrentWakes - 1) / concurrentWakes
		if took := time.Since(began); !slices.Equal(woken, far) || took != time.Duration(rounds)*time.Second {
			t.Errorf("%d of %d waiters were woken in %v; want all, in their order and in %d s", len(woken), len(far), took, rounds)
		}
		for _, ticket := range near {
			ticket.Leave()
		}
	})
}

func TestLines_keep_only_so_many_waiters_of_all_names(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, lines *Lines) {
		for i := range options.MaxPresent + 1 {
			ticket := lines.Join(Name{Name: fmt.Sprint("customer/", i)}, nth(i))
			defer ticket.Leave()
			if got, want := ticket.Turn().IsFar, i == options.MaxPresent; got != want {
				t.Fatalf("waiter %d has to be requeued: %v; want %v", i+1, got, want)
			}
		}
	})
}

// Waiters that see no blocker keep the permit of their task queue, for which the parked one waits.
func TestParked_waiter_still_blocks_the_line_after_it_was_overtaken(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, lines *Lines) {
		parked := lines.Join(provider, nth(2))
		defer parked.Leave()
		parked.Park("the queue", provider.Permits)
		older := lines.Join(provider, nth(1))
		older.Granted(true)
		older.Leave()

		later := lines.Join(provider, nth(3))
		defer later.Leave()
		if got := later.Turn().Blocker; got != "the queue" {
			t.Errorf("got the blocker %v; want that of the parked waiter", got)
		}
	})
}
