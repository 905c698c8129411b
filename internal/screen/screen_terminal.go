package screen

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/mattn/go-runewidth"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// Control sequences of terminals. Wrapping is off in case the terminal becomes narrower.
const (
	wrapOff    = "\x1b[?7l"
	wrapOn     = "\x1b[?7h"
	cursorUp   = "\r\x1b[%dA" // moves the cursor up by %d lines
	eraseRight = "\x1b[K"
	eraseBelow = "\x1b[J"
)

// Widths, in cells of the terminal.
const (
	maxNameWidth   = 32
	minNameWidth   = 16
	noteWidth      = 28 // long names are cut down to minNameWidth to leave this much for notes
	minNoteWidth   = 20 // a note with less room is cut instead of wrapped
	minStatusWidth = 9
)

// The most lines that a text may take.
const (
	maxHeadlineLines = 2
	maxNoteLines     = 3
	maxNoticeLines   = 3
)

// table is what a terminal shows, before it is fitted to its width.
type table struct {
	rows   []row // the first has the titles
	hidden int   // rows that do not fit
}

// row is a line of a table.
type row struct {
	indent string
	name   string
	status notifier.Status
	cells  []string // one for each column
	note   string
	// waitsFor replaces a note that does not fit, so that the name of a lock or limit stays visible.
	waitsFor string
}

func titlesOf[R any](name string, columns []column[R]) row {
	titles := row{name: name, status: "STATUS"}
	for _, c := range columns {
		titles.cells = append(titles.cells, fmt.Sprintf("%*s", c.minWidth, c.title))
	}
	return titles
}

func cellsOf[R any](r R, columns []column[R], now time.Time) (cells []string) {
	for _, c := range columns {
		cells = append(cells, c.cell(r, now))
	}
	return cells
}

// colors are the ANSI codes of the statuses.
var colors = map[notifier.Status]string{
	notifier.StatusRunning:  "36", // cyan
	notifier.StatusSuccess:  "32", // green
	notifier.StatusWaiting:  "33", // yellow
	notifier.StatusPaused:   "33",
	notifier.StatusFailed:   "31", // red
	notifier.StatusTimedOut: "31",
	notifier.StatusCanceled: "35", // magenta
	view.Terminated:         "35",
	view.Failing:            "31",
	view.Unknown:            "33",
}

// redrawn returns the terminal output that overwrites the changed lines of the table, or "" if no line has changed.
func (s *Screen) redrawn() string {
	width, height := s.size()
	lines := s.fitted(width, height-1, time.Now()) // the cursor takes the last line
	resized := width != s.drawnWidth
	if slices.Equal(lines, s.drawn) && !resized {
		return ""
	}

	var drawing strings.Builder
	drawing.WriteString(wrapOff)
	if len(s.drawn) > 0 {
		fmt.Fprintf(&drawing, cursorUp, len(s.drawn))
	}
	for i, line := range lines {
		if resized || i >= len(s.drawn) || line != s.drawn[i] {
			// Erase the line before writing it. After a line of full width, the cursor stays on the last character, so
			// erasing afterwards would remove that character.
			drawing.WriteString(eraseRight + line)
		}
		drawing.WriteString("\n")
	}
	s.drawn = lines
	s.drawnWidth = width
	return drawing.String() + eraseBelow + wrapOn
}

// fitted returns all lines that the terminal shows. They are at most height, unless not even one row would fit.
func (s *Screen) fitted(width, height int, now time.Time) []string {
	var above, below []string
	if s.options.All {
		above = wrapHeadline(headline(s.all), width)
	} else {
		above = s.batchLines(width, now)
		above = above[:min(len(above), height/2)]
	}
	for _, notice := range []string{s.redisNotice(), s.temporalNotice, s.options.Footer} {
		below = append(below, wrap(printable(notice), width, maxNoticeLines)...)
	}

	const titlesAndFooter = 2 // the two lines that the titles and the footer take
	limit := max(height-len(above)-len(below)-titlesAndFooter, 1)
	var t table
	if s.options.All {
		t = s.workflowTable(limit, now)
	} else {
		t = s.taskTable(limit, now)
	}

	l := layoutOf(t.rows, width)
	lines := s.format(t.rows, l, 1+limit) // one more line for the titles
	switch {
	case t.hidden > 0:
		lines = append(lines, fmt.Sprintf("%d more do not fit", t.hidden))
	case len(t.rows) == 1:
		lines = append(lines, "nothing to show yet")
	}
	return slices.Concat(above, lines, below)
}

// layout says how much room the parts of each row get.
type layout struct {
	width       int // the width of the terminal
	nameWidth   int
	cellWidths  []int
	statusWidth int
}

func layoutOf(rows []row, width int) layout {
	l := layout{width: width, cellWidths: make([]int, len(rows[0].cells)), statusWidth: minStatusWidth}
	for _, r := range rows {
		l.nameWidth = max(l.nameWidth, runewidth.StringWidth(r.shortName(maxNameWidth)))
		l.statusWidth = max(l.statusWidth, len(r.status))
		for i, cell := range r.cells {
			l.cellWidths[i] = max(l.cellWidths[i], runewidth.StringWidth(cell))
		}
	}

	const gaps = 4 // two spaces after the name, and two before the note
	room := width - gaps - l.statusWidth - noteWidth
	for _, cellWidth := range l.cellWidths {
		room -= 1 + cellWidth
	}
	l.nameWidth = min(l.nameWidth, max(room, minNameWidth))
	return l
}

// shortName returns the name with its indent. It cuts a long name at the beginning, since the ids of child workflows
// often differ only at the end.
func (r row) shortName(width int) string {
	return r.indent + runewidth.TruncatePrefix(printable(r.name), width-len(r.indent), "..")
}

// format returns the lines of the rows. If height leaves spare lines, long notes wrap onto them, and earlier rows get
// the spare lines first.
func (s *Screen) format(rows []row, l layout, height int) (lines []string) {
	for i, r := range rows {
		spare := height - len(lines) - len(rows[i:])
		lines = append(lines, s.formatRow(r, l, min(1+max(spare, 0), maxNoteLines))...)
	}
	return lines
}

// formatRow returns the line of a row, and further lines for the rest of a long note.
func (s *Screen) formatRow(r row, l layout, noteLines int) []string {
	name := runewidth.FillRight(r.shortName(l.nameWidth), l.nameWidth) + "  "
	cells := []string{fmt.Sprintf("%-*s", l.statusWidth, printable(string(r.status)))}
	for i, cell := range r.cells {
		cells = append(cells, runewidth.FillLeft(printable(cell), l.cellWidths[i]))
	}
	beforeNote := name + strings.Join(cells, " ") + "  "

	indent := runewidth.StringWidth(beforeNote)
	room := l.width - indent
	note := fitNote(r, room, noteLines)

	first := strings.TrimRight(beforeNote+note[0], " ")
	first = runewidth.Truncate(first, l.width, "…")
	lines := []string{s.colored(first, name, r.status)}
	for _, more := range note[1:] {
		lines = append(lines, strings.Repeat(" ", indent)+more)
	}
	return lines
}

// fitNote returns the lines of a row's note: at least one, and at most limit.
func fitNote(r row, width, limit int) []string {
	text := printable(r.note)
	if width < minNoteWidth {
		limit = 1
	}
	lines := wrap(text, max(width, 1), limit)
	if len(lines) == 0 {
		return []string{""}
	}
	name := printable(r.waitsFor)
	if strings.Contains(text, name) && !strings.Contains(strings.Join(lines, " "), name) {
		return wrap("for "+name, max(width, 1), limit)
	}
	return lines
}

// colored colors the status that follows the name in a line.
func (s *Screen) colored(line, name string, status notifier.Status) string {
	color := colors[status]
	rest, isWhole := strings.CutPrefix(line, name+string(status)) // a narrow terminal cuts the status
	if !s.color || color == "" || !isWhole {
		return line
	}
	return fmt.Sprintf("%s\x1b[%sm%s\x1b[0m%s", name, color, status, rest)
}

// wrapHeadline breaks a list of counts after a comma, so that each number stays with its words.
func wrapHeadline(text string, width int) []string {
	comma := strings.LastIndex(runewidth.Truncate(text, width+1, ""), ", ")
	if runewidth.StringWidth(text) <= width || comma < 0 {
		return wrap(text, width, maxHeadlineLines)
	}
	return append([]string{text[:comma+1]}, wrap(text[comma+2:], width, maxHeadlineLines-1)...)
}

// wrap breaks a text at spaces into at most limit lines of a width. The last one ends with "…" if more follows.
func wrap(text string, width, limit int) (lines []string) {
	for runewidth.StringWidth(text) > width && len(lines) < limit-1 {
		line := runewidth.Truncate(text, width, "")
		space := strings.LastIndexByte(text[:len(line)+1], ' ') // +1 finds a space right after the last character that fits
		if space > 0 {
			line = text[:space]
		}
		lines = append(lines, line)
		text = strings.TrimLeft(text[len(line):], " ")
	}
	if text == "" {
		return lines
	}
	return append(lines, runewidth.Truncate(text, width, "…"))
}

// printable replaces control characters, which could move the cursor: events come over the network.
func printable(s string) string {
	replaced := strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) || unicode.Is(unicode.Join_Control, r) { // joiners are part of emoji, and of some scripts
			return r
		}
		return '?'
	}, s)
	return strings.TrimRight(replaced, " ")
}
