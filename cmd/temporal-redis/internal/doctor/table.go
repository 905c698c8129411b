package doctor

import (
	"strings"

	"github.com/mattn/go-runewidth"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
)

// findingsTable formats findings as a table. If width is positive, it wraps their texts between words. If width is 0,
// each finding is one line, for grep and for logs.
func findingsTable(findings []finding, width int) string {
	var heads [][]string
	for _, found := range findings {
		heads = append(heads, []string{string(found.Status), found.Server, found.Check, ""})
	}
	var table strings.Builder
	for i, head := range strings.Split(cli.Aligned(heads), "\n")[:len(findings)] {
		text := cli.Quoted(findings[i].Text)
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

	if headWidth := runewidth.StringWidth(head); headWidth+column <= width {
		return cli.Wrapped(words, head, strings.Repeat(" ", headWidth), width)
	}
	indent := strings.Repeat(" ", max(min(belowHead, width-column), 0))
	return strings.TrimRight(head, " ") + "\n" + cli.Wrapped(words, indent, indent, width)
}
