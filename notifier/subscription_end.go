package notifier

import "time"

// endCheck holds back a workflow's final event from a new subscription, until the status source has named the newest
// run. The workflow id may just have been used again, and the log may not have that run yet. Subscription.mu guards
// it.
type endCheck struct {
	// since is when the check began, or zero if no check is pending. A response of the status source counts only if its
	// query started after this time.
	since time.Time
	// delayed holds the final event and all events after it. Those have to wait too, because events must be delivered
	// in the order of their ids.
	delayed []Event
}

func (c *endCheck) isPending() bool { return !c.since.IsZero() }

// filter returns the events that the consumer can get now, and keeps the others.
func (c *endCheck) filter(events []Event) (ready []Event) {
	if !c.isPending() {
		return events
	}
	for _, ev := range events {
		if c.isOfNextRun(&ev) {
			ready = append(ready, c.take(func(delayed *Event) bool { return delayed.RunID != "" })...)
		}
		if len(c.delayed) > 0 || ev.EndsWorkflow() && !ev.EarlierRun {
			c.delayed = append(c.delayed, ev)
		} else {
			ready = append(ready, ev)
		}
	}
	return ready
}

// isOfNextRun reports whether ev, an event from the log, belongs to a newer run than the final event that is held
// back.
func (c *endCheck) isOfNextRun(ev *Event) bool {
	if len(c.delayed) == 0 || ev.Origin != "" || ev.EarlierRun {
		return false
	}
	ended := c.delayed[0].RunID
	return ended != "" && ev.RunID != "" && ev.RunID != ended
}

// take returns the delayed events, and forgets them. It sets EarlierRun in each event for which isOfEarlierRun is true.
func (c *endCheck) take(isOfEarlierRun func(*Event) bool) []Event {
	events := c.delayed
	c.delayed = nil
	for i := range events {
		events[i].EarlierRun = events[i].EarlierRun || isOfEarlierRun(&events[i])
	}
	return events
}
