package cli

import (
	"io"
	"strings"

	"github.com/mattn/go-runewidth"
)

// None is shown in a table cell that has no value.
const None = "-"

// Fitted formats rows as a table, if that is at most width wide or width is 0. Otherwise each row becomes a
// paragraph: its first cell, and below it the others with their headings.
func Fitted(rows [][]string, width int) string {
	table := Aligned(rows)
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
			if row[i] != None {
				fields = append(fields, strings.ToLower(rows[0][i])+" "+row[i]+",")
			}
		}
		last := len(fields) - 1
		fields[last] = strings.TrimSuffix(fields[last], ",")
		text.WriteString(row[0] + "\n" + Wrapped(fields, indent, indent, width))
	}
	return text.String()
}

// Wrapped joins words with spaces, and starts a new line before a word that would exceed width, unless width is 0. The
// first line starts with head, and the others with indent.
func Wrapped(words []string, head, indent string, width int) string {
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

// WriteText writes a paragraph. In a terminal it wraps between words.
func WriteText(to io.Writer, text string) error {
	_, err := io.WriteString(to, Wrapped(strings.Split(text, " "), "", "", TerminalWidth(to)))
	return err
}

// HelpWidth is the longest line of a help text.
const HelpWidth = 80

// Reflow breaks the paragraphs of a text into lines of at most width.
func Reflow(text string, width int) string {
	var paragraphs []string
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		lines := Wrapped(strings.Fields(paragraph), "", "", width)
		paragraphs = append(paragraphs, strings.TrimSuffix(lines, "\n"))
	}
	return strings.Join(paragraphs, "\n\n")
}
