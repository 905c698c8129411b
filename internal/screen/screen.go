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
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// The size of a terminal that does not report its own.
const (
	defaultWidth  = 80
	defaultHeight = 24
)

// Options say what a Screen shows.
type Options struct {
	// Many makes the screen show which workflow each task belongs to. Set it if the events come from several workflows.
	Many bool
	// All makes the table list workflows instead of tasks. SetWorkflows supplies the workflows.
	All bool
	// Only limits the output to workflows and tasks with these statuses. Defaults to all.
	Only []notifier.Status
	// Footer is a line that stays below the table. Defaults to none.
	Footer string
	// Limits returns the limits, which explain why tasks wait. Defaults to none.
	Limits func() view.Reading
}

// Screen shows events. It is not safe for concurrent use.
type Screen struct {
	options Options
	out     io.Writer
	size    func() (width, height int) // returns the terminal's size; nil if out is not a terminal
	color   bool

	// What there is to show.
	board          board
	causes         view.Causes                // caches the causes of the errors on the board
	all            []*notifier.Summary        // see SetWorkflows
	inspections    map[string]view.Inspection // by workflow id
	absent         string                     // the note shown for a workflow that has no event yet
	outage         notifier.Outage
	temporalNotice string // "" while Temporal responds

	// What was shown last.
	drawn      []string     // the lines of the table as it is on the terminal
	drawnWidth int          // the terminal's width when the table was drawn
	shown      []*view.Fold // the workflows that have a row in the drawn table
	printed    time.Time    // the timestamp of the last printed line
	// obstacles has the last result of obstacleOf for each workflow id, so that only changes are printed.
	obstacles map[string]string
}

// New returns a Screen that writes to out. It draws a table if out is a terminal that can move its
// cursor, with colors unless NO_COLOR is set. Otherwise it writes lines.
func New(out io.Writer, o Options) *Screen {
	s := &Screen{options: o, out: out, causes: make(view.Causes), inspections: make(map[string]view.Inspection)}
	f, ok := out.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) || os.Getenv("TERM") == "dumb" {
		return s
	}
	s.color = os.Getenv("NO_COLOR") == ""
	s.size = func() (width, height int) {
		width, height, err := term.GetSize(int(f.Fd()))
		if err != nil || width <= 0 || height <= 0 {
			return defaultWidth, defaultHeight
		}
		return width, height
	}
	return s
}

// IsTable reports whether the screen draws a table instead of writing lines.
func (s *Screen) IsTable() bool { return s.size != nil }

// Past applies events without showing them. The screen needs past events for times and earlier attempts.
func (s *Screen) Past(events ...notifier.Event) {
	for _, ev := range s.WithEnds(events) {
		s.board.workflow(ev.WorkflowID).Apply(ev)
	}
}

// WithEnds adds a final status for each task that is open at the end of its workflow. A table needs none, because it is
// drawn again.
func (s *Screen) WithEnds(events []notifier.Event) (all []notifier.Event) {
	if s.IsTable() {
		return events
	}
	for _, ev := range events {
		s.board.workflow(ev.WorkflowID)
		all = append(all, s.board.feeds[ev.WorkflowID].Add(ev)...)
	}
	return all
}

// Draw shows events.
func (s *Screen) Draw(events ...notifier.Event) error {
	var lines strings.Builder
	for _, ev := range s.WithEnds(events) {
		w := s.board.workflow(ev.WorkflowID)
		task, changed := w.Apply(ev)
		if !s.IsTable() {
			if ev.Snapshot && s.options.Many { // the first lines come workflow by workflow, and not in the order of time
				s.printed = time.Time{}
			}
			lines.WriteString(s.lineFor(&ev, taskRow{workflow: w, task: task}, changed))
		}
	}
	return s.write(lines.String())
}

// SetWorkflows sets the workflows of a screen with Options.All. The next Refresh shows them.
func (s *Screen) SetWorkflows(all []*notifier.Summary) {
	s.all = make([]*notifier.Summary, len(all))
	for i, w := range all {
		s.all[i] = s.conditions().Workflow(w)
	}
}

func (s *Screen) conditions() view.Conditions {
	return view.Conditions{Outage: s.outage, Limits: s.options.Limits, Causes: s.causes}
}

// Absent shows that a workflow has not started yet.
func (s *Screen) Absent(workflowID, hint string) error {
	s.absent = hint
	w := s.board.workflow(workflowID)
	return s.write(s.workflowLine(w))
}

// Inspected shows the details of a workflow, and that it waits for a task queue that no worker polls.
func (s *Screen) Inspected(workflowID string, inspection view.Inspection) error {
	w := s.board.byID[workflowID]
	if w == nil || w.Status == "" || w.Ended() {
		return nil
	}
	before := s.inspections[workflowID].DetailsOf(w)
	inspection.MarkQueue(w, s.inspections[workflowID])
	s.inspections[workflowID] = inspection

	lines := s.noteObstacles()
	if details := inspection.DetailsOf(w); details != "" && details != before && s.shows(w.Status) {
		lines += s.line(string(w.Status), "workflow "+w.ID, details, time.Now())
	}
	return s.write(lines)
}

// noteObstacles returns a line for each workflow whose obstacle (see obstacleOf) has changed since the last call. No
// event reports such a change.
func (s *Screen) noteObstacles() (lines string) {
	if s.IsTable() || s.options.All {
		return ""
	}
	now := time.Now()
	before := s.obstacles
	s.obstacles = make(map[string]string)
	for _, w := range s.board.workflows {
		obstacle := s.obstacleOf(w, now)
		s.obstacles[w.ID] = obstacle
		if obstacle == "" || obstacle == before[w.ID] {
			continue
		}
		if status, note := s.shownOf(w, now); s.shows(status, w.Status) {
			lines += s.line(string(status), "workflow "+w.ID, note, now)
		}
	}
	return lines
}

// obstacleOf returns a key for the limit that a workflow waits for, or for its task queue that has no worker. It
// returns "" if there is neither. The key has no counts or times, so it stays the same while a backlog drains.
func (s *Screen) obstacleOf(w *notifier.Workflow, now time.Time) string {
	limit := s.conditions().Blocker(w.Summary()).Limit
	switch {
	case limit == nil:
		return w.QueueWithoutWorker
	case limit.IsStopped(now):
		return limit.String() + " " + string(limit.Cause())
	}
	return limit.String()
}

// Refresh shows the time that has passed, an outage of Redis, and the error of the last query to Temporal, which is nil
// if Temporal responded or was not queried. Call it a few times a second.
func (s *Screen) Refresh(outage notifier.Outage, temporalErr error) error {
	lines := s.noteRedis(outage)
	lines += s.noteTemporal(temporalErr)
	lines += s.noteObstacles()
	return s.write(lines)
}

// Finish prints the full error texts below the last table. Without a table it prints nothing, because the lines already
// had the full texts.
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

// wholeErrors returns the full error texts for the rows of the last table, which had room only for their causes.
func (s *Screen) wholeErrors() (errs []string) {
	for _, w := range s.shown {
		task, text := view.ErrorOf(w.Summary)
		if task != "" {
			text = task + ": " + text
		}
		if text != "" {
			errs = append(errs, andOthers(w.ID, len(w.Others))+": "+text)
		}
	}
	for _, w := range s.board.workflows {
		errs = append(errs, s.errorsOf(w)...)
	}
	return errs
}

// write writes the lines or, on a terminal, draws the table instead.
func (s *Screen) write(lines string) error {
	if s.IsTable() {
		if len(s.causes) > 2*s.board.countTasks() { // most cached causes belong to earlier attempts or runs
			clear(s.causes)
		}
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

// shows reports whether the filter lets one of these statuses through.
func (s *Screen) shows(statuses ...notifier.Status) bool {
	isChosen := func(status notifier.Status) bool { return slices.Contains(s.options.Only, status) }
	return len(s.options.Only) == 0 || slices.ContainsFunc(statuses, isChosen)
}

// showsRow reports whether the filter lets a row through. summary returns the Summary of the row's workflow. It is a
// function, because computing a Summary reads all tasks.
func (s *Screen) showsRow(r taskRow, summary func() *notifier.Summary) bool {
	return s.shows(s.stateOf(r).Status) || s.shows(s.derivedStatus(r, summary))
}

// derivedStatus returns a row's status if it is one that screens compute and no event carries, such as view.Terminated.
// Otherwise it returns "". The failed tasks of a failing workflow count as view.Failing, because they explain why the
// workflow fails.
func (s *Screen) derivedStatus(r taskRow, summary func() *notifier.Summary) notifier.Status {
	state := s.stateOf(r)
	if view.TaskStatus(state) == view.Unknown {
		return view.Unknown
	}
	if !r.isWorkflow() && (!state.Status.Failure() || !s.shows(view.Failing)) {
		return ""
	}
	status := view.WorkflowStatus(summary())
	if status == view.Failing || r.isWorkflow() && !status.Valid() {
		return status
	}
	return ""
}

// Passes applies an event without showing it, and reports whether the filter lets the event through.
func (s *Screen) Passes(ev notifier.Event) bool {
	w := s.board.workflow(ev.WorkflowID)
	task, _ := w.Apply(ev)
	return s.shows(ev.Status) || ev.Kind == notifier.KindStatus && s.shows(s.derivedStatus(taskRow{workflow: w, task: task}, w.Summary))
}

// lineFor returns the line that reports an event, or "" if the event is no news. r is the row to which the event was
// applied, and changed reports whether the event has changed the row.
func (s *Screen) lineFor(ev *notifier.Event, r taskRow, changed bool) string {
	switch {
	case ev.Kind == notifier.KindGap && view.TaskStatus(r.workflow.State) == view.Unknown:
		return s.line("GAP", "some events were lost", "", ev.Time) + s.rowLine(r, s.noteOf(r, ev.Time), ev.Time)
	case ev.Kind == notifier.KindGap:
		return s.line("GAP", "some events were lost", "", ev.Time)
	case ev.Snapshot && ev.Kind == notifier.KindStatus && !ev.EarlierRun:
		// This is the row's first line. Print it even without a change, because Past may have applied the same state
		// silently.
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
	if !s.showsRow(r, r.workflow.Summary) {
		return ""
	}
	status := view.TaskStatus(s.stateOf(r))
	name := s.nameOf(r)
	if r.task == nil {
		name = "workflow " + name
	}
	return s.line(string(status), name, note, at)
}

// noticeLine returns a line for a general notice, such as an outage.
func (s *Screen) noticeLine(text string) string { return s.line("--", text, "", time.Now()) }

// line formats a line. Events of several processes arrive out of order, and their clocks differ, so line corrects a
// time that is in the future, or before the time in the line above.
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

// A table shows an outage below its rows for as long as the outage lasts. Without a table, the screen prints a line
// when an outage starts and when it ends, but not when its cause changes.

// maxError is how many bytes of Temporal's error are shown.
const maxError = 200

// noteRedis records the state of Redis. It returns a line if an outage has begun or ended, and else "".
func (s *Screen) noteRedis(outage notifier.Outage) string {
	wasAway := s.outage.Away
	switch {
	case outage.Away && wasAway:
		outage.Since = s.outage.Since
	case outage.Away && outage.Since.IsZero():
		outage.Since = time.Now()
	}
	s.outage = outage

	switch {
	case outage.Away == wasAway:
		return ""
	case outage.Away:
		return s.noticeLine(s.redisNotice())
	}
	return s.noticeLine("Redis is back")
}

// noteTemporal records the error of the last query to Temporal. It returns a line if queries have begun or ceased to
// fail, and else "".
func (s *Screen) noteTemporal(err error) string {
	wasAway := s.temporalNotice != ""
	isUnavailable := err != nil
	s.temporalNotice = ""
	if isUnavailable {
		s.temporalNotice = "Temporal unavailable; retrying (" + excerpt.Line(err.Error(), maxError) + ")"
	}

	switch {
	case isUnavailable == wasAway:
		return ""
	case isUnavailable:
		return s.noticeLine(s.temporalNotice)
	}
	return s.noticeLine("Temporal is available again")
}

// redisNotice describes an outage of Redis, or is "".
func (s *Screen) redisNotice() string {
	if !s.outage.Away {
		return ""
	}
	since := s.outage.Since.Local().Format("15:04:05 MST")
	return "Redis unavailable since " + since + " " + s.outage.Explain(s.blockedTasks())
}

// blockedTasks returns the number of tasks that are known to wait for Redis or for a lock.
func (s *Screen) blockedTasks() (n int) {
	for _, w := range s.all {
		n += w.TasksBlocked
	}
	if s.options.All { // adding the board's workflows would count some of them twice
		return n
	}
	for _, w := range s.board.workflows {
		n += w.Summary().TasksBlocked
	}
	return n
}
