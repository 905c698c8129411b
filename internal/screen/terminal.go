package screen

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/mattn/go-runewidth"

	"github.com/compozy/temporal-redis/notifier"
)

// Control sequences of terminals. Wrapping is off in case the terminal becomes narrower.
const (
	wrapOff    = "\x1b[?7l"
	wrapOn     = "\x1b[?7h"
	cursorUp   = "\r\x1b[%dA" // by a number of lines
	eraseRight = "\x1b[K"
	eraseBelow = "\x1b[J"
)

// Widths, in cells of the terminal.
const (
	maxNameWidth = 32
	minNoteWidth = 20 // a note with less room is cut instead of wrapped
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
	cells  []string // of its columns
	note   string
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
}

// redrawn returns what draws the table over the previous one, or "" if it has not changed.
func (s *Screen) redrawn() string {
	width, height := s.size()
	lines := s.fitted(width, height-1, time.Now()) // the cursor takes the last line
	// Each line is erased before it is written, not after: the cursor stays on the last character of a full line.
	drawing := eraseRight + strings.Join(lines, "\n"+eraseRight) + "\n"
	if drawing == s.drawing {
		return ""
	}

	up := ""
	if n := strings.Count(s.drawing, "\n"); n > 0 {
		up = fmt.Sprintf(cursorUp, n)
	}
	s.drawing = drawing
	return wrapOff + up + drawing + eraseBelow + wrapOn
}

// fitted returns all lines that the terminal shows. They are at most height, unless not even one row would fit.
func (s *Screen) fitted(width, height int, now time.Time) []string {
	var above, below []string
	if s.options.All {
		above = wrap(headline(s.all), width, maxHeadlineLines)
	}
	for _, notice := range []string{s.redisNotice(), s.temporalNotice} {
		below = append(below, wrap(printable(notice), width, maxNoticeLines)...)
	}

	const titlesAndFooter = 2 // lines
	limit := max(height-len(above)-len(below)-titlesAndFooter, 1)
	var t table
	if s.options.All {
		t = s.workflowTable(limit, now)
	} else {
		t = s.taskTable(limit, now)
	}

	l := layoutOf(t.rows, width)
	lines := s.format(t.rows, l)
	if len(lines)-1 > limit { // without the titles
		l.noteLines = 1
		lines = s.format(t.rows, l)
	}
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
	width      int // of the terminal
	nameWidth  int
	cellWidths []int
	noteLines  int
}

func layoutOf(rows []row, width int) layout {
	l := layout{width: width, cellWidths: make([]int, len(rows[0].cells)), noteLines: maxNoteLines}
	for _, r := range rows {
		l.nameWidth = max(l.nameWidth, runewidth.StringWidth(r.shortName()))
		for i, cell := range r.cells {
			l.cellWidths[i] = max(l.cellWidths[i], runewidth.StringWidth(cell))
		}
	}
	return l
}

// shortName returns the name with its indent. It cuts a long name at the beginning, since the ids of child workflows
// often differ only at the end.
func (r row) shortName() string {
	return r.indent + runewidth.TruncatePrefix(printable(r.name), maxNameWidth-len(r.indent), "..")
}

func (s *Screen) format(rows []row, l layout) (lines []string) {
	for _, r := range rows {
		lines = append(lines, s.formatRow(r, l)...)
	}
	return lines
}

// formatRow returns the line of a row, and further lines for the rest of a long note.
func (s *Screen) formatRow(r row, l layout) []string {
	name := runewidth.FillRight(r.shortName(), l.nameWidth) + "  "
	cells := []string{fmt.Sprintf("%-9s", printable(string(r.status)))}
	for i, cell := range r.cells {
		cells = append(cells, runewidth.FillLeft(printable(cell), l.cellWidths[i]))
	}
	beforeNote := name + strings.Join(cells, " ") + "  "

	indent := runewidth.StringWidth(beforeNote)
	room := l.width - indent
	text := printable(r.note)
	note := []string{text}
	if text != "" && room >= minNoteWidth {
		note = wrap(text, room, l.noteLines)
	}

	first := strings.TrimRight(beforeNote+note[0], " ")
	first = runewidth.Truncate(first, l.width, "…")
	lines := []string{s.colored(first, name, r.status)}
	for _, more := range note[1:] {
		lines = append(lines, strings.Repeat(" ", indent)+more)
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

// wrap breaks a text at spaces into at most limit lines of a width. The last one ends with "…" if more follows.
func wrap(text string, width, limit int) (lines []string) {
	for runewidth.StringWidth(text) > width && len(lines) < limit-1 {
		line := runewidth.Truncate(text, width, "")
		space := strings.LastIndexByte(text[:len(line)+1], ' ') // it may directly follow the line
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
		if unicode.IsPrint(r) || unicode.Is(unicode.Join_Control, r) { // of emoji, and of scripts that join letters
			return r
		}
		return '?'
	}, s)
	return strings.TrimRight(replaced, " ")
}
