package limits

import "time"

// entry is what a View knows about one limit or lock.
type entry struct {
	base   Values // the highest concurrency that a caller has given lately, with its rate
	baseAt time.Time
	usedAt time.Time

	backoff time.Time // the end of a backoff of this process, until Redis has confirmed it
	budget  budget    // only of a queue; see budgetOf
	census  *census   // nil unless the limit has had an override lately

	changed  chan struct{} // nil while nobody listens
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
