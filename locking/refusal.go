package locking

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"
)

// Answers of the masters. Their other errors are of type *rediserr.Error.
var (
	errHeld = errors.New("held by another")
	errGone = errors.New("redis no longer has the lock")
)

// refusal says why one master, or the quorum, did not grant a lock. It is an errHeld.
type refusal struct {
	holder   holder        // who has the lock; for a limit, who has had a place for longest; zero if unknown
	free     []int         // other places of the limit that are free
	grantsIn time.Duration // the rest of a quarantine that is the reason; else 0

	// Only refusals of the quorum have these.
	split bool      // a minority of the masters granted the lock
	at    time.Time // when an acquisition began to wait because of it
}

func (*refusal) Error() string        { return errHeld.Error() }
func (*refusal) Is(target error) bool { return target == errHeld }

// anyFree returns one of the free places. It is random, so that processes seldom request the same one.
func (r *refusal) anyFree() int { return r.free[rand.N(len(r.free))] }

// refusal combines the refusals of the masters. A majority must have answered.
func (r *replies) refusal() *refusal {
	all := &refusal{split: r.confirmed > 0}
	var quarantines []time.Duration
	timesNamed := make(map[int]int) // by free place
	for _, one := range r.refusals {
		all.holder = older(all.holder, one.holder)
		if one.grantsIn > 0 {
			quarantines = append(quarantines, one.grantsIn)
			continue
		}
		for _, place := range one.free {
			timesNamed[place]++
		}
	}

	// The quarantine is the reason if the masters that may vote are too few.
	voters := r.answered() - len(quarantines)
	if missing := r.majority() - voters; missing > 0 {
		slices.Sort(quarantines)
		return &refusal{grantsIn: quarantines[missing-1], split: all.split} // without a holder, who may be just another waiter
	}

	// A place may be missing on a minority of the masters while it is held. Masters that granted name none.
	needed := min(r.majority(), len(r.refusals)-len(quarantines))
	for place, times := range timesNamed {
		if times >= needed {
			all.free = append(all.free, place)
		}
	}
	return all
}
