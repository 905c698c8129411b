package locking

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// replies counts the replies to one request.
type replies struct {
	masters     int
	confirmed   int
	refused     int        // how many masters refused to grant the lock, or no longer have it
	quarantined int        // how many of the refusing masters are in quarantine
	refusals    []*refusal // the reasons of the masters that refused to grant the lock
	failed      int
	worst       error // the most important error of the failed masters
}

func (r *replies) majority() int { return majorityOf(r.masters) }

func (r *replies) answered() int { return r.confirmed + r.refused }

// decided reports whether further replies cannot change the outcome. Refusals from masters in quarantine do not count,
// because a master that has yet to reply may leave its quarantine sooner.
func (r *replies) decided() bool {
	return r.confirmed >= r.majority() || r.refused-r.quarantined >= r.majority()
}

func (r *replies) add(err error) {
	refused, isRefusal := errors.AsType[*refusal](err)
	switch {
	case err == nil:
		r.confirmed++
	case isRefusal:
		r.refused++
		r.refusals = append(r.refusals, refused)
		if refused.grantsIn > 0 {
			r.quarantined++
		}
	case errors.Is(err, errGone):
		r.refused++
	default:
		r.failed++
		if r.worst == nil || errors.Is(r.worst, ErrUnavailable) { // other errors matter more: they need an operator
			r.worst = err
		}
	}
}

// addMissing counts masters that have not responded.
func (r *replies) addMissing(masters int, why error) {
	for range masters {
		r.add(wrap("locking: query the masters", why))
	}
}

// err returns nil if a majority has confirmed the request, and otherwise the reason.
func (r *replies) err() error {
	switch {
	case r.confirmed >= r.majority():
		return nil
	case r.refused >= r.majority():
		return errGone
	case r.masters == 1:
		return r.worst
	}
	return fmt.Errorf("locking: %d of %d masters failed: %w", r.failed, r.masters, r.worst)
}

// refusal combines the refusals of the masters. A majority must have responded.
func (r *replies) refusal() *refusal {
	someGranted := r.confirmed > 0
	if grantsIn := r.untilMajorityMayVote(); grantsIn > 0 {
		// Report no holder: during a quarantine, the stored lock may be just another waiter's failed request.
		return &refusal{split: someGranted, grantsIn: grantsIn}
	}
	combined := &refusal{split: someGranted || !r.hasMajorityHolder(), free: r.freePermits()}
	for _, one := range r.refusals {
		combined.holder = older(combined.holder, one.holder)
	}
	return combined
}

// hasMajorityHolder reports whether a majority of the masters has named the same holder. If not, the lock may be
// free in a moment: one master may still have a released lock, and another one a request that is being undone.
func (r *replies) hasMajorityHolder() bool {
	masters := make(map[string]int) // how many masters named each holder's token
	for _, one := range r.refusals {
		masters[one.token]++
		if masters[one.token] >= r.majority() {
			return true
		}
	}
	return false
}

// untilMajorityMayVote returns the time until a majority of the masters has left the quarantine, or 0.
func (r *replies) untilMajorityMayVote() time.Duration {
	voters := r.answered() - r.quarantined
	missing := r.majority() - voters
	if missing <= 0 {
		return 0
	}
	var quarantines []time.Duration
	for _, one := range r.refusals {
		if one.grantsIn > 0 {
			quarantines = append(quarantines, one.grantsIn)
		}
	}
	slices.Sort(quarantines)
	return quarantines[missing-1]
}

// freePermits returns the permits that enough masters have reported as free. One master is not enough, because a
// minority may be missing a permit that is held.
func (r *replies) freePermits() []int {
	timesReported := make(map[int]int) // by permit
	for _, one := range r.refusals {
		if one.grantsIn > 0 {
			continue
		}
		for _, permit := range one.free {
			timesReported[permit]++
		}
	}

	searchers := len(r.refusals) - r.quarantined // masters that granted the request report no permits
	needed := min(r.majority(), searchers)
	var free []int
	for permit, times := range timesReported {
		if times >= needed {
			free = append(free, permit)
		}
	}
	return free
}
