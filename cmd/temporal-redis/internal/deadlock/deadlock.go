// Package deadlock finds the holds of workflows that wait for each other. It does no I/O.
//
// A hold is stuck if one of its waits is stuck. A wait is stuck only if the holders that could let it start are stuck.
// A lock or permit that is missing from the input counts as free, so missing data can hide a deadlock, but never
// creates one.
package deadlock

import (
	"cmp"
	"slices"
)

// Name is a lock or a limit.
type Name struct {
	Resource string
	IsLimit  bool
}

// Hold is a lock or a permit that a workflow holds.
type Hold struct {
	Name
	Permit     int // 0 for a lock
	WorkflowID string
	// Waits have to end before the workflow releases the hold.
	Waits []Wait
}

// Wait is the wait of an activity for a lock or limit.
type Wait struct {
	Name
	// The activity can start when, among the permits numbered 1 to Highest, fewer than Permits are held. Highest exceeds
	// Permits only after an operator has lowered the limit. Both are 0 for a lock.
	Permits, Highest int
	// Child is the id of the waiting workflow if that is a descendant of the holder, or "" if the holder itself waits.
	Child string
}

// Group is one deadlock.
type Group struct {
	// Holds are the holds that wait for each other. Their Waits list only the waits that keep the group stuck.
	Holds []Hold
	// Release are the holds whose release ends the deadlock: one, or up to maxReleases if the group has several cycles.
	Release []Hold
}

// Find returns the deadlocks among holds. A hold that only waits behind a deadlock belongs to no group.
func Find(holds []Hold) []Group {
	holds = slices.Clone(holds)
	slices.SortFunc(holds, compare)
	groups := findInSorted(holds)
	slices.SortFunc(groups, func(a, b Group) int { return compare(a.Holds[0], b.Holds[0]) })
	return groups
}

func compare(a, b Hold) int {
	return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Permit, b.Permit))
}

// findInSorted returns the deadlocks among sorted holds. It recursively splits the stuck holds into strongly connected
// components. A component is a deadlock if it is still stuck without the other holds, and cannot be split further.
func findInSorted(holds []Hold) (groups []Group) {
	parts := components(stuckAmong(holds))
	if len(parts) == 1 {
		return []Group{{Holds: parts[0], Release: toRelease(parts[0])}}
	}
	for _, part := range parts {
		groups = append(groups, findInSorted(part)...)
	}
	return groups
}

// stuckAmong returns the holds that are stuck, with their stuck waits. It repeatedly removes the holds that can finish,
// and rechecks the holds that wait for the locks and limits that this frees. holds must be sorted.
func stuckAmong(holds []Hold) []Hold {
	holds = slices.Clone(holds)
	permits := make(map[Name][]int) // the permits of the holds that may be stuck
	waiters := make(map[Name][]*Hold)
	var toCheck []*Hold
	for i, h := range holds {
		permits[h.Name] = append(permits[h.Name], h.Permit)
		for _, w := range h.Waits {
			waiters[w.Name] = append(waiters[w.Name], &holds[i])
		}
		holds[i].Waits = slices.Clone(h.Waits)
		toCheck = append(toCheck, &holds[i])
	}
	canStart := func(w Wait) bool {
		held, _ := slices.BinarySearch(permits[w.Name], w.Highest+1) // counts the held permits numbered up to Highest
		return held < max(w.Permits, 1)
	}

	for len(toCheck) > 0 {
		freed := make(map[Name]bool)
		for _, h := range toCheck {
			h.Waits = slices.DeleteFunc(h.Waits, canStart)
			if i, isHeld := slices.BinarySearch(permits[h.Name], h.Permit); isHeld && len(h.Waits) == 0 {
				permits[h.Name] = slices.Delete(permits[h.Name], i, i+1)
				freed[h.Name] = true
			}
		}
		toCheck = nil
		for name := range freed {
			toCheck = append(toCheck, waiters[name]...)
		}
	}
	return slices.DeleteFunc(holds, func(h Hold) bool { return len(h.Waits) == 0 })
}

// components groups holds by the strongly connected components of their names, with Kosaraju's algorithm. In that
// graph, a name leads to the names for which its holders wait.
func components(holds []Hold) (parts [][]Hold) {
	waitsFor, awaitedBy := make(map[Name][]Name), make(map[Name][]Name)
	for _, h := range holds {
		for _, w := range h.Waits {
			waitsFor[h.Name] = append(waitsFor[h.Name], w.Name)
			awaitedBy[w.Name] = append(awaitedBy[w.Name], h.Name)
		}
	}
	var finished []Name
	seen := make(map[Name]bool)
	for _, h := range holds {
		walk(h.Name, awaitedBy, seen, func(name Name) { finished = append(finished, name) })
	}

	clear(seen)
	partOf := make(map[Name]int)
	for _, start := range slices.Backward(finished) {
		if !seen[start] {
			walk(start, waitsFor, seen, func(name Name) { partOf[name] = len(parts) })
			parts = append(parts, nil)
		}
	}
	for _, h := range holds {
		parts[partOf[h.Name]] = append(parts[partOf[h.Name]], h)
	}
	return parts
}

// walk is a depth-first search. It calls finish for each name that it has not seen, after the names that can be reached
// from that name.
func walk(name Name, edges map[Name][]Name, seen map[Name]bool, finish func(Name)) {
	if seen[name] {
		return
	}
	seen[name] = true
	for _, next := range edges[name] {
		walk(next, edges, seen, finish)
	}
	finish(name)
}

// maxReleases limits the length of Group.Release, because finding each entry takes another search of the stuck holds.
const maxReleases = 10

// toRelease chooses holds to release so that the remaining holds can finish. It prefers permits, because the loss of a
// permit fails no workflow.
func toRelease(stuck []Hold) (release []Hold) {
	for len(stuck) > 0 && len(release) < maxReleases {
		i := max(slices.IndexFunc(stuck, func(h Hold) bool { return h.IsLimit }), 0)
		release = append(release, stuck[i])
		stuck = stuckAmong(slices.Concat(stuck[:i], stuck[i+1:]))
	}
	return release
}
