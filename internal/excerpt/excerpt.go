package excerpt

import (
	"strings"
	"unicode/utf8"
)

// Of returns the beginning of text, at most limit bytes. It does not cut characters, and replaces
// invalid UTF-8 by U+FFFD. limit must not be negative.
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

// CutMark ends a text that Line has cut.
const CutMark = "… [cut]"

// Line returns a text for people on one line, with a space for each run of white space. If that has more than limit
// bytes, it returns its beginning and CutMark, together at most limit bytes. limit must have room for CutMark.
func Line(text string, limit int) string {
	line := strings.ToValidUTF8(strings.Join(strings.Fields(text), " "), "\uFFFD")
	if len(line) <= limit {
		return line
	}
	return Of(line, limit-len(CutMark)) + CutMark
}
