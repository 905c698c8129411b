package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"
)

// PrintJSON prints a value as indented JSON.
func PrintJSON(to io.Writer, value any) error {
	encoder := json.NewEncoder(PlainJSON{to})
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	return encoder.Encode(value)
}

// PlainJSON writes JSON that contains no control characters, which a terminal would
// interpret. encoding/json escapes only those below U+0020.
type PlainJSON struct{ To io.Writer }

var controls = regexp.MustCompile("[\u007f-\u009f]")

// Write implements io.Writer. p must consist of whole characters, as json.Encoder writes them.
func (j PlainJSON) Write(p []byte) (int, error) {
	escaped := controls.ReplaceAllFunc(p, func(c []byte) []byte { return fmt.Appendf(nil, `\u%04x`, bytes.Runes(c)[0]) })
	_, err := j.To.Write(escaped)
	return len(p), err
}

// Aligned formats rows as a table. Unlike text/tabwriter it knows that some characters are
// wider than others.
func Aligned(rows [][]string) string {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], runewidth.StringWidth(cell))
		}
	}
	var b strings.Builder
	for _, row := range rows {
		last := len(row) - 1
		for i, cell := range row[:last] {
			b.WriteString(runewidth.FillRight(cell, widths[i]+2))
		}
		b.WriteString(row[last] + "\n")
	}
	return b.String()
}

// Quoted returns a name unchanged, or quoted if it has characters that would break the
// table or that a terminal would interpret.
func Quoted(name string) string {
	for _, r := range name {
		if r == utf8.RuneError || !strconv.IsPrint(r) {
			return strconv.Quote(name)
		}
	}
	return name
}

// Compact returns a number in at most four characters besides its sign: "950", "9.5k", "400k" or "1.5M".
func Compact(n float64) string {
	unit := ""
	for _, next := range []string{"k", "M", "G"} {
		if math.Abs(n) >= 999.5 {
			n, unit = n/1000, next
		}
	}
	if math.Abs(n) < 10 && unit != "" {
		return strings.TrimSuffix(fmt.Sprintf("%.1f", n), ".0") + unit
	}
	return fmt.Sprintf("%.0f", n) + unit
}
