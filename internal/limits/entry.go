package limits

import "time"

// entry is what a View knows about one limit or lock.
type entry struct {
	base   Values // the values in the code; if recent callers disagree, the values with the highest concurrency
	baseAt time.Time
	usedAt time.Time

	backoff time.Time // when this process's own backoff ends; cleared once Redis has stored the backoff
	budget  budget    // used only for queue limits; see budgetOf
	census  *census   // nil unless the limit has had an override lately

	changed  chan struct{} // the channel for State.Changed; nil while nobody listens
	reported summary       // the state that the listeners have last seen
}

// summary has the values whose change closes the channel State.Changed. It does not depend on the
// caller's base values.
type summary struct {
	concurrency, highest int
	reason               Reason
	paced                bool
}

func (e *entry) noteBase(base Values, now time.Time) {
	if base.Concurrency >= e.base.Concurrency || now.Sub(e.baseAt) > forgetAfter {
		e.base, e.baseAt = base, now
	}
}

// hasNews reports whether this process has a Spend or a Backoff that Redis may not have received.
func (e *entry) hasNews(now time.Time) bool {
	return e.budget.hasUnconfirmedSpending() || e.backoff.After(now)
}

func (e *entry) wake() {
	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
}
