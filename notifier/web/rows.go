package web

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// This file has the messages of /rows, the stream of the page. A visitor sends them, and rows_list.go,
// rows_workflow.go and visitor_limits.go build them.

const (
	// listEvery is how often the list is rebuilt.
	listEvery = time.Second
	// loadingEvery replaces listEvery until all workflows have been read.
	loadingEvery = 100 * time.Millisecond
	// gatherFor is how long the selected workflow waits for further events before its rows are built. It only has to
	// cover events that were published together: workers have gathered theirs already.
	gatherFor = 2 * time.Millisecond
	// pauseFactor lengthens these pauses to a multiple of the time that building the rows took, so that a page with very
	// many rows takes about a tenth of a core at most.
	pauseFactor = 10
)

// parts are the named parts of the list, or of the selected workflow.
type parts map[string]any

// sentParts has the JSON of the parts that a client has.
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
		text, _ := json.Marshal(part) // cannot fail: parts have texts, finite numbers, and times that came as JSON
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
	// During an outage the page shows "Redis unavailable since", AwaySince, and Away.
	AwaySince time.Time `json:"away_since,omitzero"`
	Away      string    `json:"away,omitempty"`
	// TemporalFails is true while the queries of the status source fail.
	TemporalFails bool `json:"temporal_fails,omitempty"`
}

// workflowNews brings what is known of the selected workflow to the visitor's goroutine. The zero value brings nothing.
type workflowNews struct {
	events   chan notifier.Event
	problems chan string   // why there are no events
	queues   <-chan string // the answers of notifier.WatchWorkers
}

// send sends a value, unless ctx ends first.
func send[T any](ctx context.Context, to chan<- T, value T) {
	select {
	case to <- value:
	case <-ctx.Done():
	}
}
