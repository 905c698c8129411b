package notifier

import (
	"fmt"
	"time"
)

// Wait names what a task waits for. In WAITING events whose Reason is "lock", that is a lock or limit and its holder.
// If the Reason is "provider", it is an account of a model provider.
type Wait struct {
	// Lock is the name of the lock or limit.
	Lock string `json:"lock,omitempty"`
	// Places is the number of permits of a limit, and 0 for a lock.
	Places int `json:"places,omitempty"`
	// Task and WorkflowID name the holder, and Since is when it got the lock. They are empty if unknown.
	// WorkflowID is the id under which the holder's events are published.
	Task       string    `json:"task_id,omitempty"`
	WorkflowID string    `json:"workflow_id,omitempty"`
	Since      time.Time `json:"since,omitzero"`
	// GrantsAt is set if the task waits because lock masters have restarted: they grant nothing until then.
	GrantsAt time.Time `json:"grants_at,omitzero"`

	// Account is the provider's account: its host, its model and a few characters of a hash.
	Account string `json:"account,omitempty"`
	// Cause is a human-readable reason why a request to that account waits, such as "output tokens" or "paused after a
	// 429".
	Cause string `json:"cause,omitempty"`
	// Until is when the request is expected to be sent. It is an estimate.
	Until time.Time `json:"until,omitzero"`
}

// Describe returns the wait in words, such as "waiting for lock customer/acme, held by order-9 (charge-1042) for 12s".
// w may be nil.
func (w *Wait) Describe(now time.Time) string { return w.note().Describe(now) }

func (w *Wait) note() Note {
	switch {
	case w != nil && w.Account != "":
		return Note{Text: "waiting for " + w.Account + ": " + w.Cause + ", turn expected", Until: w.Until}
	case w == nil || w.Lock == "":
		return Note{Text: "waiting for a lock"}
	case !w.GrantsAt.IsZero():
		return Note{Text: "waiting for " + w.Lock + ": Redis restarted and grants locks again", Until: w.GrantsAt}
	case w.Places > 1:
		return Note{Text: fmt.Sprintf("waiting for limit %s (%d permits)", w.Lock, w.Places)}
	case w.WorkflowID == "":
		return Note{Text: "waiting for lock " + w.Lock}
	}
	holder := w.WorkflowID
	if w.Task != "" {
		holder += " (" + w.Task + ")"
	}
	return Note{Text: "waiting for lock " + w.Lock + ", held by " + holder, Since: w.Since, WorkflowID: w.WorkflowID}
}

// equal reports whether two waits, which may be nil, are equivalent.
func (w *Wait) equal(other *Wait) bool {
	if w == nil || other == nil {
		return w == other
	}
	return *w.inUTC() == *other.inUTC()
}

// inUTC returns a copy of w with its times in UTC, as they are in its JSON form. It returns nil if w is nil.
func (w *Wait) inUTC() *Wait {
	if w == nil {
		return nil
	}
	c := *w
	c.Since = c.Since.UTC()
	c.GrantsAt = c.GrantsAt.UTC()
	c.Until = c.Until.UTC()
	return &c
}
