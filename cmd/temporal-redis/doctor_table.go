package main

import (
	"io"
	"os"
	"strings"

	"github.com/mattn/go-runewidth"
	"golang.org/x/term"
)

// findingsTable formats findings as a table. With a width, it wraps their texts between words. With 0, each finding is
// one line, for grep and for logs.
func findingsTable(findings []finding, width int) string {
	var heads [][]string
	for _, found := range findings {
		heads = append(heads, []string{string(found.Status), found.Server, found.Check, ""})
	}
	var table strings.Builder
	for i, head := range strings.Split(aligned(heads), "\n")[:len(findings)] {
		text := quoted(findings[i].Text)
		if width == 0 {
			table.WriteString(head + text + "\n")
		} else {
			table.WriteString(hangingText(head, text, width))
		}
	}
	return table.String()
}

// hangingText returns head and text in lines of at most width. The text has a column of its own if all its words
// fit there. Otherwise it starts below the head.
func hangingText(head, text string, width int) string {
	const belowHead, minColumn = 6, 30
	words := strings.Fields(text)
	column := minColumn
	for _, word := range words {
		column = max(column, runewidth.StringWidth(word))
	}

	var lines strings.Builder
	line, indent := head, runewidth.StringWidth(head)
	if indent+column > width {
		lines.WriteString(strings.TrimRight(head, " ") + "\n")
		indent = max(min(belowHead, width-column), 0)
		line = strings.Repeat(" ", indent)
	}
	for i, word := range words {
		switch {
		case i == 0:
			line += word
		case runewidth.StringWidth(line+" "+word) <= width:
			line += " " + word
		default:
			lines.WriteString(line + "\n")
			line = strings.Repeat(" ", indent) + word
		}
	}
	return lines.String() + line + "\n"
}

// findingsWidth returns the width of the terminal that out is, or 0.
func findingsWidth(out io.Writer) int {
	file, ok := out.(*os.File)
	if !ok {
		return 0
	}
	width, _, err := term.GetSize(int(file.Fd()))
	if err != nil {
		return 0
	}
	return width
}
