package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/compozy/temporal-redis/internal/screen"
	"github.com/compozy/temporal-redis/notifier"
)

// printJSON prints a value as indented JSON.
func printJSON(to io.Writer, value any) error {
	encoder := json.NewEncoder(plainJSON{to})
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	return encoder.Encode(value)
}

// jsonLines is a display that prints one event per line. What else there is to say goes to standard
// error, as lines.
type jsonLines struct {
	*screen.Screen
	out  io.Writer
	only []notifier.Status
}

func newJSONLines(s streams, only []notifier.Status) *jsonLines {
	noTerminal := struct{ io.Writer }{s.err}
	return &jsonLines{screen.New(noTerminal, screen.Options{}), s.out, only}
}

// Draw implements display.
func (j *jsonLines) Draw(events ...notifier.Event) error {
	encoder := json.NewEncoder(plainJSON{j.out})
	j.Past(events...) // for the number of tasks that wait in an outage, and for workflows without a worker
	for _, ev := range events {
		if len(j.only) > 0 && !slices.Contains(j.only, ev.Status) {
			continue
		}
		if err := encoder.Encode(ev); err != nil {
			return err
		}
	}
	return nil
}

// plainJSON writes JSON that contains no control characters, which a terminal would
// interpret. encoding/json escapes only those below U+0020.
type plainJSON struct{ to io.Writer }

var controls = regexp.MustCompile("[\u007f-\u009f]")

// Write implements io.Writer. p must consist of whole characters, as json.Encoder writes them.
func (j plainJSON) Write(p []byte) (int, error) {
	escaped := controls.ReplaceAllFunc(p, func(c []byte) []byte { return fmt.Appendf(nil, `\u%04x`, bytes.Runes(c)[0]) })
	_, err := j.to.Write(escaped)
	return len(p), err
}
