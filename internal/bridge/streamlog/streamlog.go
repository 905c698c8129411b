// Package streamlog lets package compozy append stream events to the event log of package notifier. Users' programs do
// not need that, so notifier does not export it.
package streamlog

import (
	"context"
	"encoding/json"
	"time"
)

// Data is the data of a stream event, such as a model's token. A stream event is a progress event without a run or a task,
// whose data starts with DataPrefix. An id that has only stream events is a stream, and not a workflow.
type Data struct {
	Type string          `json:"stream_type"`
	Data json.RawMessage `json:"data"`
}

// DataPrefix starts the JSON of Data.
const DataPrefix = `{"stream_type":`

// Log is the event log in Redis, plus an extra pub/sub channel for each workflow id. private.Of returns the Log of a
// *notifier.BackgroundPublisher.
type Log interface {
	// Append appends a stream event with the JSON of a Data, and returns its id. In the same step it publishes
	// message on Channel, so messages arrive in the order of their ids. message is a JSON object with at least one
	// field, and gets the field "id". During a known outage, Append fails immediately.
	Append(ctx context.Context, workflowID string, at time.Time, data, message []byte) (id int64, err error)
	// Channel returns the name of the pub/sub channel on which Append publishes the messages for a workflow id.
	Channel(workflowID string) string
}
