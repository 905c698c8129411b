package notifier

import (
	"slices"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
)

// calls remembers what a Task needs of its activity calls besides the last one, which does not speak for the others of its
// round. The outcome depends only on the newest status of each call, and not on their order. So a reader that starts from a
// snapshot agrees with a live one, once a call of the round has a final event. The zero value is ready for use.
type calls struct {
	round, roundEnd int64 // the highest Event.Round and Event.RoundEnd so far

	// These describe the calls before the last one.
	open       map[int64]State // those without a result, by Event.Call
	ended      map[int64]bool  // the others, whose late events are ignored
	unfinished []int64         // the open ones that have not succeeded, sorted
	failed     *State          // the last one that has failed for good, or nil
}

// apply records an event. last is the state of the last call before that event.
func (c *calls) apply(ev *Event, last State) {
	c.round, c.roundEnd = max(c.round, ev.Round), max(c.roundEnd, ev.RoundEnd)
	switch lastCall := last.Event().Call; {
	case ev.Call > lastCall:
		c.keep(last)
	case ev.Call < lastCall && !c.ended[ev.Call]:
		state := c.open[ev.Call]
		state.apply(ev)
		c.keep(state)
	}
}

// keep stores the state of an earlier call.
func (c *calls) keep(state State) {
	call := state.Event().Call
	if call == 0 {
		return
	}
	if c.open == nil {
		c.open, c.ended = make(map[int64]State), make(map[int64]bool)
	}
	isFinished := state.Done() && state.Reason != reason.WorkflowEnded
	if isFinished && state.Final {
		delete(c.open, call)
		c.ended[call] = true
	} else {
		c.open[call] = state
	}
	switch at, isListed := slices.BinarySearch(c.unfinished, call); {
	case isListed && isFinished:
		c.unfinished = slices.Delete(c.unfinished, at, at+1)
	case !isListed && !isFinished:
		c.unfinished = slices.Insert(c.unfinished, at, call)
	}
	hasRound := state.Event().Round > 0 // a worker of 1.0 states none, so the next call may be a retry
	if hasFailed(state) && hasRound && (c.failed == nil || call > c.failed.Event().Call) {
		c.failed = new(state)
	}
}

// shown returns the state of the task, given that of its last call; see Task.State.
func (c *calls) shown(last State) State {
	if c.round == 0 || hasFailed(last) { // events of 1.0 and a program's own have no rounds
		return last
	}
	first := c.round
	if last.Event().Call > c.roundEnd {
		first = max(first, c.roundEnd+1)
	}
	if c.failed != nil && c.failed.Event().Call >= first {
		return *c.failed
	}
	if at, _ := slices.BinarySearch(c.unfinished, first); last.Done() && at < len(c.unfinished) {
		return c.open[c.unfinished[at]]
	}
	return last
}

func hasFailed(s State) bool { return s.Final && s.Status.Failure() }
