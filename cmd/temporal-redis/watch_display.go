package main

import (
	"encoding/json"
	"io"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/screen"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// display shows events and the state of the connections; see screen.Screen. The columns are in internal/screen/columns.go.
type display interface {
	IsTable() bool
	Past(events ...notifier.Event)
	Draw(events ...notifier.Event) error
	SetWorkflows(all []*notifier.Summary)
	Absent(workflowID, hint string) error
	Inspected(workflowID string, inspection view.Inspection) error
	Refresh(outage notifier.Outage, temporalErr error) error
	Finish() error
}

// jsonLines is a display that prints one event per line. It writes notices, such as the start of an outage, to standard
// error.
type jsonLines struct {
	*screen.Screen
	out io.Writer
}

func newJSONLines(s cli.Streams, o screen.Options) *jsonLines {
	noTerminal := struct{ io.Writer }{s.Err} // hides that s.err is a terminal, so that the screen draws no table
	notices := screen.New(noTerminal, screen.Options{All: o.All, Only: o.Only, Limits: o.Limits})
	return &jsonLines{Screen: notices, out: s.Out}
}

// Draw implements display.
func (j *jsonLines) Draw(events ...notifier.Event) error {
	encoder := json.NewEncoder(cli.PlainJSON{To: j.out})
	for _, ev := range j.WithEnds(events) {
		if !j.Passes(ev) {
			continue
		}
		if err := encoder.Encode(ev); err != nil {
			return err
		}
	}
	return nil
}
