package notifier

import (
	"fmt"
	"time"
)

// Wait names the lock or limit that a task waits for, and its holder. It is part of WAITING events whose Reason is "lock".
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
}

// Describe returns the wait in words, such as "waiting for lock customer/acme, held by order-9 (charge-1042) for 12s".
// w may be nil, as in events of earlier versions.
func (w *Wait) Describe(now time.Time) string { return w.note().Describe(now) }

func (w *Wait) note() Note {
	switch {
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

// inUTC returns a copy of w, which may be nil, with the times that its JSON form has.
func (w *Wait) inUTC() *Wait {
	if w == nil {
		return nil
	}
	c := *w
	c.Since = c.Since.UTC()
	c.GrantsAt = c.GrantsAt.UTC()
	return &c
}
