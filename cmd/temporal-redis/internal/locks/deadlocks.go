package locks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/deadlock"
	"github.com/compozy/temporal-redis/internal/bridge/locklist"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/locking"
)

// deadlockSearch collects the input for deadlock.Find. For each lock or limit that has waiters, it looks up what the
// holders are waiting for themselves. It skips holders that cannot be part of a deadlock: if the first holder of a full
// limit can finish, the other holders need no lookup.
type deadlockSearch struct {
	overrides       map[deadlock.Name]limitadmin.Status         // the limits whose size an operator has set
	activitiesByRun map[string]func() (familyActivities, error) // each function queries Temporal only once, because a run may have many holds

	mu sync.Mutex
	// blocksBelow maps each held lock or limit to the number of a permit that is known to be free or to become free. Only
	// permits with lower numbers can block a waiter. A lock counts as permit 0.
	blocksBelow map[deadlock.Name]int
	hasWaiters  map[deadlock.Name]bool
	holds       []deadlock.Hold
}

// findDeadlocks returns the deadlocks among the holds whose runs are known. It continues after a failed lookup, and
// also returns the first error.
func findDeadlocks(
	ctx context.Context, reader *waitReader, held []locking.Held, reports []limitadmin.Status, runs map[string]runState,
) ([]deadlock.Group, error) {
	s := deadlockSearch{
		overrides:       make(map[deadlock.Name]limitadmin.Status),
		activitiesByRun: make(map[string]func() (familyActivities, error)),
		blocksBelow:     make(map[deadlock.Name]int),
		hasWaiters:      make(map[deadlock.Name]bool),
	}
	for _, report := range reports {
		if report.Kind == limits.Named && report.Concurrency != nil {
			s.overrides[deadlock.Name{Resource: report.Name, IsLimit: true}] = report
		}
	}
	unread := slices.DeleteFunc(slices.Clone(held), func(h locking.Held) bool { return h.Masters <= h.Of/2 })
	slices.SortStableFunc(unread, func(a, b locking.Held) int { return cmp.Compare(a.Place, b.Place) })
	for _, h := range unread {
		s.blocksBelow[nameOf(h)] = h.Place + 1
		s.hasWaiters[nameOf(h)] = h.Waiters > 0
		// If an activity holds the lock, RunID is empty and the lookup finds no waits. Such a lease cannot cause a
		// deadlock, because a waiting activity releases its leases when it is requeued.
		s.activitiesByRun[h.RunID] = sync.OnceValues(func() (familyActivities, error) {
			return reader.ofFamily(ctx, runs[h.RunID], h.Owner.WorkflowID)
		})
	}

	// Redis does not count every waiter, such as an activity that still waits for the first of its two locks. Looking up
	// the holders can therefore reveal waiters for further locks and limits, so repeat until no more are found.
	var firstErr error
	for {
		var awaited, others []locking.Held
		for _, h := range unread {
			if s.hasWaiters[nameOf(h)] {
				awaited = append(awaited, h)
			} else {
				others = append(others, h)
			}
		}
		if len(awaited) == 0 {
			return deadlock.Find(s.holds), firstErr
		}
		firstErr = cmp.Or(firstErr, s.read(awaited))
		unread = others
	}
}

// read looks up what the holders wait for, and adds their holds to the search. It skips holds that cannot block a
// waiter, and returns the first error.
func (s *deadlockSearch) read(held []locking.Held) error {
	var requests errgroup.Group
	requests.SetLimit(cli.ConcurrentRequests)
	for _, h := range held {
		requests.Go(func() error {
			if !s.matters(h) {
				return nil
			}
			activities, err := s.activitiesByRun[h.RunID]()
			s.add(h, activities.waitsOf(h))
			return err
		})
	}
	return requests.Wait()
}

func nameOf(h locking.Held) deadlock.Name {
	return deadlock.Name{Resource: h.Resource, IsLimit: h.Place > 0}
}

func (s *deadlockSearch) matters(h locking.Held) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return h.Place < s.blocksBelow[nameOf(h)]
}

// add adds a hold to the search, with the waits that may keep it from being released.
func (s *deadlockSearch) add(h locking.Held, waits []deadlock.Wait) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hold := deadlock.Hold{Name: nameOf(h), Permit: h.Place, WorkflowID: h.Owner.WorkflowID}
	for _, w := range waits {
		mayBlock := w.Permits < s.blocksBelow[w.Name]
		if report, isSet := s.overrides[w.Name]; isSet {
			w.Permits, w.Highest, mayBlock = report.Effective.Concurrency, limitadmin.HighestPermit(report), true
		}
		if mayBlock {
			hold.Waits = append(hold.Waits, w)
			s.hasWaiters[w.Name] = true
		}
	}
	_, hasOverride := s.overrides[hold.Name]
	switch {
	case len(hold.Waits) > 0:
		s.holds = append(s.holds, hold)
	case !hasOverride:
		s.blocksBelow[hold.Name] = min(s.blocksBelow[hold.Name], h.Place)
	}
}

// maxHoldsInLine is the number of holds that the line of a deadlock describes.
const maxHoldsInLine = 50

// deadlockNotes returns a line for each deadlock.
func deadlockNotes(groups []deadlock.Group, releaseCommandFor func(name string, permit int) string) string {
	var notes strings.Builder
	for _, group := range groups {
		var holds, commands []string
		for _, h := range group.Holds[:min(len(group.Holds), maxHoldsInLine)] {
			holds = append(holds, describeHold(h))
		}
		if more := len(group.Holds) - len(holds); more > 0 {
			holds = append(holds, fmt.Sprintf("--json marks %d more", more))
		}
		for _, h := range group.Release {
			commands = append(commands, releaseCommandFor(h.Resource, h.Permit))
		}
		fmt.Fprintf(&notes, "probable deadlock: %s. To end it: %s\n", strings.Join(holds, "; "), strings.Join(commands, " && "))
	}
	return notes.String()
}

// describeHold returns a phrase like "order-1 holds lock a and waits for lock b". It mentions each awaited lock or
// limit only once.
func describeHold(h deadlock.Hold) string {
	held := "lock " + cli.Quoted(h.Resource)
	if h.IsLimit {
		held = fmt.Sprintf("permit %d of %s", h.Permit, cli.Quoted(h.Resource))
	}
	clauses := []string{cli.Quoted(h.WorkflowID) + " holds " + held}
	isDescribed := make(map[deadlock.Name]bool)
	for _, w := range h.Waits {
		if isDescribed[w.Name] {
			continue
		}
		isDescribed[w.Name] = true
		who, what := "", "lock"
		if w.Child != "" {
			who = "its child " + cli.Quoted(w.Child) + " "
		}
		if w.IsLimit {
			what = "a permit of"
		}
		clauses = append(clauses, fmt.Sprintf("%swaits for %s %s", who, what, cli.Quoted(w.Resource)))
	}
	return strings.Join(clauses, " and ")
}

// markDeadlocks numbers the deadlocks from 1, and sets the field Deadlock in each line whose hold is part of one.
func markDeadlocks(lines []lockLine, groups []deadlock.Group) {
	numbers := make(map[locklist.Name]int)
	for i, group := range groups {
		for _, h := range group.Holds {
			numbers[locklist.Name{Resource: h.Resource, Permit: h.Permit}] = i + 1
		}
	}
	for i, line := range lines {
		lines[i].Deadlock = numbers[locklist.Name{Resource: line.Resource, Permit: line.Place}]
	}
}
