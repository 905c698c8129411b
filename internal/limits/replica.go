package limits

import "time"

// replica is a process's copy of what Redis has about limits, plus the changes that the process has made itself. It
// computes the State of a limit. The mutex of its View guards it.
type replica struct {
	entries   map[ID]*entry
	overrides Table[Settings]
	backoffs  Table[Millis]
	skew      time.Duration // Redis' clock minus this machine's
	syncedAt  time.Time
	denied    bool // Redis has rejected the last sync, and no retry will change that
	closed    bool
}

// budgetOf returns the budget of a queue, at the rate that applies now.
func (r *replica) budgetOf(id ID, e *entry, now time.Time) *budget {
	values, _ := r.overrides.Entries[id.String()].Apply(e.base, r.redisTime(now))
	e.budget.setRate(values.TokensPerMinute, now)
	return &e.budget
}

func (r *replica) redisTime(now time.Time) Millis { return MillisOf(now.Add(r.skew)) }

func (r *replica) isFresh(now time.Time) bool { return now.Sub(r.syncedAt) < staleAfter }

func (r *replica) stateOf(id ID, e *entry, base Values, now time.Time) State {
	stored, redisNow := id.String(), r.redisTime(now)
	set := r.overrides.Entries[stored]
	var s State
	s.Values, s.Highest = set.Apply(base, redisNow)
	if set.Peak.AppliesAt(redisNow) {
		c := r.censusOf(e, set, now)
		s.Highest = max(s.Highest, min(set.Peak.Value, c.highest))
		if s.Highest > s.Concurrency && now.Sub(c.since) > censusDelay {
			s.census = c
		}
	}
	var paidAt time.Time
	if id.Kind == Queue && r.budgetOf(id, e, now).rate > 0 {
		paidAt, s.Paced = e.budget.paidAt, e.budget.pullAt.After(now)
		s.Debt = max(int(e.budget.debt(now)), 0)
	}

	known := r.isFresh(now) && (id.Kind != Queue || e.budget.known)
	if r.closed || (!known && !r.denied) {
		s.Reason = Unavailable
		return s
	}
	paused := set.Pause.AppliesAt(redisNow)
	if paused && set.Pause.Until == 0 {
		s.Reason = Paused
		return s
	}

	waitFor := func(reason Reason, end time.Time) {
		if end.After(now) && end.After(s.NotBefore) {
			s.Reason, s.NotBefore = reason, end
		}
	}
	local := func(at Millis) time.Time { return now.Add(time.Duration(at-redisNow) * time.Millisecond) }
	waitFor(Budget, paidAt)
	waitFor(Backoff, e.backoff)
	waitFor(Backoff, local(r.backoffs.Entries[stored]))
	if paused {
		waitFor(Paused, local(set.Pause.Until))
	}
	return s
}

func (r *replica) summarize(id ID, e *entry, now time.Time) summary {
	s := r.stateOf(id, e, Values{}, now)
	return summary{concurrency: s.Concurrency, highest: s.Highest, reason: s.Reason, paced: s.Paced}
}

// notify closes the entry's channel if the limit's state has changed since its listeners last read it.
func (r *replica) notify(id ID, e *entry, now time.Time) {
	if e.changed != nil && r.summarize(id, e, now) != e.reported {
		e.wake()
	}
}

// notifyAll wakes the listeners of each limit whose state has changed.
func (r *replica) notifyAll(now time.Time) {
	for id, e := range r.entries {
		r.notify(id, e, now)
	}
}

// censusOf returns the census of a limit, which starts over if its overrides have changed.
func (r *replica) censusOf(e *entry, set Settings, now time.Time) *census {
	setAt := set.Concurrency.Current(r.redisTime(now)).At
	if c := e.census; c == nil || c.version != r.overrides.version || c.setAt != setAt {
		e.census = &census{version: r.overrides.version, setAt: setAt, since: now, highest: MaxConcurrency}
	}
	return e.census
}
