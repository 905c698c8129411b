package screen

import (
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// lineFor returns the line that reports an event, or "" if the event is no news. r is the row to which the event was
// applied, and changed is the result of that.
func (s *Screen) lineFor(ev *notifier.Event, r taskRow, changed bool) string {
	switch {
	case ev.Kind == notifier.KindGap:
		return s.line("GAP", "some events were lost", "", ev.Time)
	case ev.Snapshot && ev.Kind == notifier.KindStatus && !ev.EarlierRun:
		// The row's first line. It is no change if Past has brought the state before.
		return s.rowLine(r, s.noteWithPastOf(r, ev.Time), ev.Time)
	case changed:
		return s.rowLine(r, s.noteOf(r, ev.Time), ev.Time)
	}
	return ""
}

// workflowLine returns the line for the present state of a workflow itself.
func (s *Screen) workflowLine(w *notifier.Workflow) string {
	r := taskRow{workflow: w}
	now := time.Now()
	return s.rowLine(r, s.noteOf(r, now), now)
}

// rowLine returns the line for the state of a row at a time, or "" if the filter hides it.
func (s *Screen) rowLine(r taskRow, note string, at time.Time) string {
	state := s.stateOf(r)
	if !s.shows(state.Status) {
		return ""
	}
	status := view.TaskStatus(state)
	name := s.nameOf(r)
	if r.task == nil {
		name = "workflow " + name
	}
	return s.line(string(status), name, note, at)
}

// noticeLine returns a line that is about no workflow.
func (s *Screen) noticeLine(text string) string { return s.line("--", text, "", time.Now()) }

// line formats a line. Events of several processes arrive out of order, and their clocks differ, so line corrects a
// time that is in the future, or before that of the line above.
func (s *Screen) line(status, name, note string, at time.Time) string {
	if now := time.Now(); at.After(now) {
		at = now
	}
	if at.Before(s.printed) {
		at = s.printed
	}
	s.printed = at
	text := fmt.Sprintf("%s %-9s %s  %s", at.Local().Format("15:04:05.000"), status, name, note)
	return printable(text) + "\n"
}
