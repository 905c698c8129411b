package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/mattn/go-runewidth"
)

// none is shown in a table cell that has no value.
const none = "-"

// fitted formats rows as a table, if that is at most width wide or width is 0. Otherwise each row becomes a
// paragraph: its first cell, and below it the others with their headings.
func fitted(rows [][]string, width int) string {
	table := aligned(rows)
	widest := 0
	for line := range strings.SplitSeq(table, "\n") {
		widest = max(widest, runewidth.StringWidth(line))
	}
	if width == 0 || widest <= width {
		return table
	}

	const indent = "  "
	var text strings.Builder
	for _, row := range rows[1:] {
		var fields []string
		for i := 1; i < len(row); i++ {
			if row[i] != none {
				fields = append(fields, strings.ToLower(rows[0][i])+" "+row[i]+",")
			}
		}
		last := len(fields) - 1
		fields[last] = strings.TrimSuffix(fields[last], ",")
		text.WriteString(row[0] + "\n" + wrapped(fields, indent, indent, width))
	}
	return text.String()
}

// wrapped joins words with spaces, and starts a new line before a word that would exceed width, unless width is 0. The
// first line starts with head, and the others with indent.
func wrapped(words []string, head, indent string, width int) string {
	var text strings.Builder
	line := head
	for i, word := range words {
		switch {
		case i == 0:
			line += word
		case width > 0 && runewidth.StringWidth(line+" "+word) > width:
			text.WriteString(line + "\n")
			line = indent + word
		default:
			line += " " + word
		}
	}
	return text.String() + line + "\n"
}

// writeText writes a paragraph. In a terminal it wraps between words.
func writeText(to io.Writer, text string) error {
	_, err := io.WriteString(to, wrapped(strings.Split(text, " "), "", "", terminalWidth(to)))
	return err
}

// warn writes a warning to the standard error.
func warn(s streams, format string, args ...any) {
	_ = writeText(s.err, "warning: "+fmt.Sprintf(format, args...))
}

// someOf joins names with commas. It shows the first 20, and counts the rest.
func someOf(names []string) string {
	const most = 20
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
