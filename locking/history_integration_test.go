//go:build integration

package locking

import (
	"cmp"
	"fmt"
	"slices"
)

// oneHolder returns an error if two leases were held at the same time, or a fencing token did not increase.
func oneHolder(history []event) error {
	sure := surelyHeldUntil(history)
	grants := only(kindGranted, history)
	slices.SortFunc(grants, func(a, b event) int { return cmp.Compare(a.Return, b.Return) })
	var heldUntil int64 // by the earlier leases
	for _, e := range grants {
		if e.Return < heldUntil {
			return fmt.Errorf("lease %s was granted while another was held", e.Lease)
		}
		heldUntil = max(heldUntil, sure[e.Lease])
	}
	return fencesRise(history)
}

// surelyHeldUntil returns the last time at which each lease was surely held.
func surelyHeldUntil(history []event) map[string]int64 {
	sure := make(map[string]int64)
	for _, e := range history {
		if e.Kind != kindGranted {
			sure[e.Lease] = max(sure[e.Lease], e.Call)
		}
	}
	return sure
}

// atMost returns the check of a limit: no more leases at a time than it has permits, and oneHolder for each permit.
func atMost(permits int) func([]event) error {
	return func(history []event) error {
		if n := maxConcurrent(history); n > permits {
			return fmt.Errorf("%d leases were held at the same time", n)
		}
		for permit := 1; permit <= permits; permit++ {
			ofPlace := slices.DeleteFunc(slices.Clone(history), func(e event) bool { return e.Place != permit })
			if err := oneHolder(ofPlace); err != nil {
				return fmt.Errorf("permit %d: %w", permit, err)
			}
		}
		return nil
	}
}

// maxConcurrent returns the highest number of leases that were surely held at the same time.
func maxConcurrent(history []event) (most int) {
	sure := surelyHeldUntil(history)
	grants := only(kindGranted, history)
	for _, grant := range grants {
		held := 1
		for _, other := range grants {
			if other.Return < grant.Return && grant.Return < sure[other.Lease] {
				held++
			}
		}
		most = max(most, held)
	}
	return most
}

// fencesRise returns an error unless each lease has a higher fencing token than all that were granted before its
// request.
func fencesRise(history []event) error {
	grants := only(kindGranted, history)
	for _, earlier := range grants {
		for _, later := range grants {
			if earlier.Return < later.Call && later.Fence <= earlier.Fence {
				return fmt.Errorf("fencing token %d was granted after %d", later.Fence, earlier.Fence)
			}
		}
	}
	return nil
}

// staleWrites returns the number of writes that a store rejects because it has seen a higher fencing token.
func staleWrites(history []event) (number int) {
	writes := only(kindWritten, history)
	slices.SortFunc(writes, func(a, b event) int { return cmp.Compare(a.Return, b.Return) })
	highest := uint64(0)
	for _, e := range writes {
		if e.Fence < highest {
			number++
		}
		highest = max(highest, e.Fence)
	}
	return number
}

// only returns the events of one kind.
func only(kind string, history []event) (found []event) {
	for _, e := range history {
		if e.Kind == kind {
			found = append(found, e)
		}
	}
	return found
}

// grantsByProcess returns the number of leases of each process.
func grantsByProcess(history []event) map[int]int {
	grants := make(map[int]int)
	for _, e := range only(kindGranted, history) {
		grants[e.By]++
	}
	return grants
}
