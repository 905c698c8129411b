package screen

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/notifier"
)

// Options say what a Screen shows.
type Options struct {
	// Many is for events of several workflows: it shows to which one a task belongs.
	Many bool
	// All makes the table one of workflows, which it gets from SetWorkflows, instead of one of tasks.
	All bool
	// Only limits the output to workflows and tasks with these statuses. Defaults to all.
	Only []notifier.Status
}

// Screen shows events. It is not safe for concurrent use.
type Screen struct {
	options Options
	out     io.Writer
	size    func() (width, height int) // of the terminal; nil if out is none
	color   bool

	board    board
	all      []*notifier.Summary // see SetWorkflows
	absent   string              // the note of workflows without an event
	outage   notifier.Outage
	temporal string // says that it does not answer; "" if it does

	drawing string              // as it is on the terminal
	shown   []*notifier.Summary // those of all that are in it
	printed time.Time           // in the last line
}

// New returns a Screen that writes to out. It draws a table if out is a terminal that can move its
// cursor, with colors unless NO_COLOR is set. Otherwise it writes lines.
func New(out io.Writer, o Options) *Screen {
	s := &Screen{options: o, out: out}
	f, ok := out.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) || os.Getenv("TERM") == "dumb" {
		return s
	}
	s.color = os.Getenv("NO_COLOR") == ""
	s.size = func() (width, height int) {
		width, height, err := term.GetSize(int(f.Fd()))
		if err != nil || width <= 0 || height <= 0 {
			return 80, 24
		}
		return width, height
	}
	return s
}

// IsTable reports whether the screen draws a table instead of writing lines.
func (s *Screen) IsTable() bool { return s.size != nil }

// Past tells the screen, before its first Draw, the events of the past, for times and earlier attempts.
func (s *Screen) Past(events ...notifier.Event) {
	for _, ev := range events {
		s.board.workflow(ev.WorkflowID).Apply(ev)
	}
}

// Draw shows events.
func (s *Screen) Draw(events ...notifier.Event) error {
	var lines strings.Builder
	for _, ev := range events {
		w := s.board.workflow(ev.WorkflowID)
		task, changed := w.Apply(ev)
		current := ev.Snapshot && ev.Kind == notifier.KindStatus && !ev.EarlierRun // Past may have told it
		switch {
		case s.IsTable():
		case ev.Kind == notifier.KindGap:
			lines.WriteString(s.line("GAP", "some events were lost", "", ev.Time))
		case changed || current:
			lines.WriteString(s.lineOf(taskRow{w, task}, ev.Time, current))
		}
	}
	return s.write(lines.String())
}

// SetWorkflows sets the workflows of a screen with Options.All. The next Refresh shows them.
func (s *Screen) SetWorkflows(all []*notifier.Summary) { s.all = all }

// Absent shows that a workflow has not started yet.
func (s *Screen) Absent(workflowID, hint string) error {
	s.absent = hint
	return s.write(s.lineOf(taskRow{workflow: s.board.workflow(workflowID)}, time.Now(), false))
}

// NoWorker shows that no worker polls a task queue for which a workflow waits; with "", that there is no such queue.
func (s *Screen) NoWorker(workflowID, queue string) error {
	w := s.board.byID[workflowID]
	if w == nil || w.Status == "" || w.Ended() || w.QueueWithoutWorker == queue {
		return nil
	}
	w.QueueWithoutWorker = queue
	if queue == "" {
		return s.write("")
	}
	return s.write(s.lineOf(taskRow{workflow: w}, time.Now(), false))
}

// maxError is how many bytes of Temporal's error are shown.
const maxError = 200

// Refresh shows the time that has passed, an outage of Redis, and the error of the last query to Temporal; nil means that
// it answered or was not queried. Call it a few times a second. Lines tell when an outage begins or is over, not when its
// cause changes.
func (s *Screen) Refresh(outage notifier.Outage, source error) error {
	now, lines := time.Now(), ""
	wasAway := s.outage.Away
	switch {
	case wasAway && outage.Away:
		outage.Since = s.outage.Since
	case outage.Away && outage.Since.IsZero():
		outage.Since = now
	}
	s.outage = outage
	switch {
	case outage.Away && !wasAway:
		lines += s.line("--", s.redisNotice(), "", now)
	case wasAway && !outage.Away:
		lines += s.line("--", "Redis is back", "", now)
	}

	wasSilent := s.temporal != ""
	s.temporal = ""
	if source != nil {
		s.temporal = "Temporal does not answer; trying again (" + excerpt.Line(source.Error(), maxError) + ")"
	}
	switch {
	case source != nil && !wasSilent:
		lines += s.line("--", s.temporal, "", now)
	case source == nil && wasSilent:
		lines += s.line("--", "Temporal answers again", "", now)
	}
	return s.write(lines)
}

// redisNotice tells of an outage of Redis, or is "".
func (s *Screen) redisNotice() string {
	if !s.outage.Away {
		return ""
	}
	workflows := s.all
	if !s.options.All {
		for _, w := range s.board.workflows {
			workflows = append(workflows, w.Summary())
		}
	}
	waiting := 0
	for _, w := range workflows {
		waiting += w.TasksBlocked
	}
	return "Redis is away since " + s.outage.Since.Local().Format("15:04:05 MST") + " " + s.outage.Explain(waiting)
}

// Finish prints whole errors below the last table. Lines have had them already.
func (s *Screen) Finish() error {
	if !s.IsTable() {
		return nil
	}
	var text strings.Builder
	for _, line := range s.wholeErrors() {
		text.WriteString("\n" + printable(line) + "\n")
	}
	return s.print(text.String())
}

// write writes lines or, on a terminal, the table.
func (s *Screen) write(lines string) error {
	if s.IsTable() {
		return s.print(s.redrawn())
	}
	return s.print(lines)
}

func (s *Screen) print(text string) error {
	if text == "" {
		return nil
	}
	if _, err := io.WriteString(s.out, text); err != nil {
		return fmt.Errorf("screen: %w", err)
	}
	return nil
}

// shows reports whether the filter lets a status through.
func (s *Screen) shows(status notifier.Status) bool {
	return len(s.options.Only) == 0 || slices.Contains(s.options.Only, status)
}

// lineOf returns the line for the state of a row at a time, or "" if the filter hides it.
func (s *Screen) lineOf(r taskRow, at time.Time, withEarlier bool) string {
	status := s.stateOf(r).Status
	if !s.shows(status) {
		return ""
	}
	name := s.nameOf(r)
	if r.task == nil {
		name = "workflow " + name
	}
	return s.line(string(status), name, s.noteOf(r, at, withEarlier), at)
}

// line formats a line. Its time is never before that of the line above, because events of several
// processes arrive in another order than they happened, nor in the future.
func (s *Screen) line(status, name, note string, at time.Time) string {
	if now := time.Now(); at.After(now) {
		at = now
	}
	if at.Before(s.printed) {
		at = s.printed
	}
	s.printed = at
	return printable(fmt.Sprintf("%s %-9s %s  %s", at.Local().Format("15:04:05.000"), status, name, note)) + "\n"
}
