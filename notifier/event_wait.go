package notifier

import (
	"fmt"
	"time"
)

// Wait says which lock a task waits for, and who has it. It is part of WAITING events whose Reason is "lock".
type Wait struct {
	// Lock is the name of the lock or limit.
	Lock string `json:"lock,omitempty"`
	// Places is the size of a limit, and 0 for a lock.
	Places int `json:"places,omitempty"`
	// Task and WorkflowID name the holder, and Since is when it got the lock. They are empty if unknown.
	// WorkflowID is the id under which the holder's events are published.
	Task       string    `json:"task_id,omitempty"`
	WorkflowID string    `json:"workflow_id,omitempty"`
	Since      time.Time `json:"since,omitzero"`
	// GrantsAt is set if the task waits because lock masters have restarted: they grant nothing until then.
	GrantsAt time.Time `json:"grants_at,omitzero"`
}

// Describe returns the wait in words, such as "waits for charge-1042 of order-9, which has had customer/acme
// for 12 s". w may be nil, as in events of earlier versions.
func (w *Wait) Describe(now time.Time) string { return w.note().Describe(now) }

func (w *Wait) note() Note {
	switch {
	case w == nil || w.Lock == "":
		return Note{Text: "waits for a lock"}
	case !w.GrantsAt.IsZero():
		return Note{Text: "waits for " + w.Lock + ": Redis restarted; grants locks", Until: w.GrantsAt}
	case w.Places > 1:
		return Note{Text: fmt.Sprintf("waits for one of the %d places of %s", w.Places, w.Lock)}
	case w.WorkflowID == "":
		return Note{Text: "waits for the lock " + w.Lock}
	}
	holder := w.WorkflowID
	if w.Task != "" {
		holder = w.Task + " of " + w.WorkflowID
	}
	if w.Since.IsZero() {
		return Note{Text: "waits for " + holder + ", which has " + w.Lock, WorkflowID: w.WorkflowID}
	}
	return Note{Text: "waits for " + holder + ", which has had " + w.Lock, Since: w.Since, WorkflowID: w.WorkflowID}
}

// equal reports whether two waits, which may be nil, say the same.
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
