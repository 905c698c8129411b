package web

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// This file has the messages of /rows, the stream of the page. A visitor sends them, and rows_list.go,
// rows_workflow.go and visitor_limits.go build them.

const (
	// listEvery is how often the list is rebuilt.
	listEvery = time.Second
	// loadingEvery replaces listEvery until all workflows have been read.
	loadingEvery = 100 * time.Millisecond
	// gatherFor is how long a visitor waits for further events of the selected workflow before it rebuilds the rows.
	// Workers already publish events in batches, so the wait only has to cover the arrival of one batch.
	gatherFor = 2 * time.Millisecond
	// pauseFactor limits the CPU use of a page with very many rows to about a tenth of a core. Each of the intervals
	// above is at least pauseFactor times as long as the last rebuild of the rows took.
	pauseFactor = 10
)

// parts holds the pieces of the list or of the selected workflow by name, such as "counts" or "task 3". A message to
// the browser contains only the pieces that have changed.
type parts map[string]any

// sentParts holds the JSON that was last sent to a client for each part.
type sentParts map[string]json.RawMessage

// update records parts, and returns those that have changed, with null for those that are gone.
func (sent sentParts) update(now parts) (changed sentParts) {
	changed = make(sentParts)
	for name := range sent {
		if _, stays := now[name]; !stays {
			delete(sent, name)
			changed[name] = nil
		}
	}
	for name, part := range now {
		// This cannot fail: parts contain only strings, finite numbers, and times. Each time was decoded from JSON, or
		// comes from a status source's clock, so its year has the four digits that JSON's form requires.
		text, _ := json.Marshal(part)
		if !bytes.Equal(text, sent[name]) {
			sent[name] = text
			changed[name] = text
		}
	}
	return changed
}

// listState tells the web UI whether the list is complete and current.
type listState struct {
	Loaded    bool `json:"loaded"`
	Workflows int  `json:"workflows"` // all workflows, regardless of the query
	// AwaySince is when the current Redis outage began, and Away explains its cause and effect. The page shows both
	// after the words "Redis unavailable since".
	AwaySince time.Time `json:"away_since,omitzero"`
	Away      string    `json:"away,omitempty"`
	// TemporalFails is true while the queries of the status source fail.
	TemporalFails bool `json:"temporal_fails,omitempty"`
}

// workflowNews holds the channels on which the visitor's goroutine receives updates about the selected workflow. In the
// zero value they are nil, and so never deliver anything.
type workflowNews struct {
	events      chan notifier.Event
	problems    chan string // why there are no events
	inspections <-chan view.Inspection
}

// send sends a value, unless ctx ends first.
func send[T any](ctx context.Context, to chan<- T, value T) {
	select {
	case to <- value:
	case <-ctx.Done():
	}
}
