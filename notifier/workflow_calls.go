package notifier

// calls remembers what a Task needs of its activity calls besides the last one. If calls overlap, the last one to be
// scheduled does not speak for the others. The zero value is ready for use.
type calls struct {
	overlap bool
	first   int64           // the latest call that is known to have started while no other was open
	open    map[int64]State // the earlier calls that have no final status, by Event.Call
	ended   map[int64]bool  // the other earlier calls, whose late events are ignored
	failed  State           // the first call that has overlapped with another and has failed for good; zero if none has
}

// apply records an event. last is the state of the last call before that event.
func (c *calls) apply(ev *Event, last State) {
	c.overlap = c.overlap || ev.Overlaps
	// Only the workflow's own events have Overlaps. A reader may add CANCELED itself, at the end of the workflow.
	startedAlone := !ev.Overlaps && ev.Attempt == 0 && (ev.Status == StatusPending || ev.Final && ev.Status != StatusCanceled)
	if startedAlone && ev.Call > c.first {
		c.first = ev.Call
		if c.failed.Event().Call < c.first { // the workflow has tried again
			c.failed = State{}
		}
	}
	state := last
	switch lastCall := last.Event().Call; {
	case ev.Call > lastCall:
		c.keep(last)
		state = State{}
		state.apply(ev)
	case ev.Call == lastCall:
		state.apply(ev)
	case c.ended[ev.Call]:
		return
	default:
		state = c.open[ev.Call]
		state.apply(ev)
		c.keep(state)
	}
	if ev.Overlaps && ev.Call >= c.first && state.Final && state.Status.Failure() && c.failed.Status == "" {
		c.failed = state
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
	if state.Final {
		delete(c.open, call)
		c.ended[call] = true
	} else {
		c.open[call] = state
	}
}

// shown returns the state of the task, given that of its last call; see Task.State.
func (c *calls) shown(last State) State {
	if c.failed.Status != "" {
		return c.failed
	}
	if !c.overlap || !last.Done() {
		return last
	}
	shown, oldest := last, last.Event().Call
	for call, state := range c.open {
		if call < oldest && !state.Done() {
			shown, oldest = state, call
		}
	}
	return shown
}
