package excerpt

import (
	"strings"
	"unicode/utf8"
)

// Of truncates text to at most limit bytes. It does not split characters, and replaces invalid
// UTF-8 with U+FFFD. limit must not be negative.
func Of(text string, limit int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= limit {
		return text
	}
	for limit > 0 && !utf8.RuneStart(text[limit]) {
		limit--
	}
	return text[:limit]
}

// CutMark ends a text that Line has truncated.
const CutMark = "… [cut]"

// Line puts a text on one line, with one space for each run of white space. If the line has more than limit
// bytes, Line returns its beginning and CutMark, together at most limit bytes. limit must have room for CutMark.
func Line(text string, limit int) string {
	line := strings.Join(strings.Fields(text), " ")
	line = strings.ToValidUTF8(line, "\uFFFD")
	if len(line) <= limit {
		return line
	}
	return Of(line, limit-len(CutMark)) + CutMark
}
