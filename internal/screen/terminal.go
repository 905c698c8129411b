package screen

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/mattn/go-runewidth"

	"github.com/compozy/temporal-redis/notifier"
)

// Control sequences of terminals. Wrapping is off in case the terminal becomes narrower.
const (
	wrapOff, wrapOn = "\x1b[?7l", "\x1b[?7h"
	eraseRight      = "\x1b[K"
	eraseBelow      = "\x1b[J"
)

// maxName is the widest name in a table, in cells of the terminal.
const maxName = 32

var colors = map[notifier.Status]string{
	notifier.StatusRunning: "36", notifier.StatusSuccess: "32", notifier.StatusWaiting: "33", notifier.StatusPaused: "33",
	notifier.StatusFailed: "31", notifier.StatusTimedOut: "31", notifier.StatusCanceled: "35",
}

// redrawn returns what draws the table over the previous one, or "" if it has not changed.
func (s *Screen) redrawn() string {
	width, height := s.size()
	// A line is erased before it is written. After a line of full width the cursor stands on its last character.
	drawing := eraseRight + strings.Join(s.lines(width, height-1, time.Now()), "\n"+eraseRight) + "\n"
	if drawing == s.drawing {
		return ""
	}
	up := ""
	if n := strings.Count(s.drawing, "\n"); n > 0 {
		up = fmt.Sprintf("\r\x1b[%dA", n)
	}
	s.drawing = drawing
	return wrapOff + up + drawing + eraseBelow + wrapOn
}

// lines returns all that the terminal shows, with at least one row and otherwise in at most height lines.
func (s *Screen) lines(width, height int, now time.Time) []string {
	var above, below []string
	for _, text := range []string{s.redisNotice(), s.temporal} {
		below = append(below, wrap(printable(text), width, 3)...)
	}
	if s.options.All {
		above = wrap(headline(s.all), width, 2)
	}
	limit := max(height-len(above)-len(below)-2, 1) // besides the titles, and the line that counts the rest
	var t table
	if s.options.All {
		t = s.workflowTable(limit, now)
	} else {
		t = s.taskTable(limit, now)
	}
	rows := s.format(t.rows, width, 3)
	if len(rows) > limit+1 {
		rows = s.format(t.rows, width, 1)
	}
	switch {
	case t.hidden > 0:
		rows = append(rows, fmt.Sprintf("%d more do not fit", t.hidden))
	case len(t.rows) == 1:
		rows = append(rows, "nothing to show yet")
	}
	return append(append(above, rows...), below...)
}

// format aligns rows. A note gets up to noteLines lines.
func (s *Screen) format(rows []row, width, noteLines int) (lines []string) {
	const minNote = 20 // cells; a narrower note is cut instead of wrapped
	names, nameWidth := make([]string, len(rows)), 0
	widths := make([]int, len(rows[0].cells))
	for i, r := range rows {
		// Ids of child workflows often differ only at the end.
		names[i] = r.indent + runewidth.TruncatePrefix(printable(r.name), maxName-len(r.indent), "..")
		nameWidth = max(nameWidth, runewidth.StringWidth(names[i]))
		for c, cell := range r.cells {
			widths[c] = max(widths[c], runewidth.StringWidth(cell))
		}
	}
	for i, r := range rows {
		name := runewidth.FillRight(names[i], nameWidth) + "  "
		cells := []string{fmt.Sprintf("%-9s", printable(string(r.status)))}
		for c, cell := range r.cells {
			cells = append(cells, runewidth.FillLeft(printable(cell), widths[c]))
		}
		start := name + strings.Join(cells, " ") + "  "
		indent := runewidth.StringWidth(start)
		note := []string{printable(r.note)}
		if note[0] != "" && width-indent >= minNote {
			note = wrap(note[0], width-indent, noteLines)
		}
		line := runewidth.Truncate(strings.TrimRight(start+note[0], " "), width, "…")
		lines = append(lines, s.colored(line, name, r.status))
		for _, more := range note[1:] {
			lines = append(lines, strings.Repeat(" ", indent)+more)
		}
	}
	return lines
}

// colored colors the status that follows the name in a line.
func (s *Screen) colored(line, name string, status notifier.Status) string {
	rest, whole := strings.CutPrefix(line, name+string(status))
	if color := colors[status]; s.color && whole && color != "" {
		return fmt.Sprintf("%s\x1b[%sm%s\x1b[0m%s", name, color, status, rest)
	}
	return line
}

// wrap breaks a text at spaces into at most limit lines of a width. The last one ends with "…" if more follows.
func wrap(text string, width, limit int) (lines []string) {
	for runewidth.StringWidth(text) > width && len(lines) < limit-1 {
		line := runewidth.Truncate(text, width, "")
		if space := strings.LastIndexByte(text[:len(line)+1], ' '); space > 0 {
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
	return strings.TrimRight(strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) || unicode.Is(unicode.Join_Control, r) { // of emoji, and of scripts that join letters
			return r
		}
		return '?'
	}, s), " ")
}
