// Package streamlog gives package compozy a use of package notifier that no program needs, so that notifier does not
// have to export it.
package streamlog

import (
	"context"
	"time"
)

// Log is the log of events, with a second channel for each workflow id. private.Of leads to the Log of a
// *notifier.BackgroundPublisher.
type Log interface {
	// Append appends an event of the kind progress that has data, and returns its id. In the same step it publishes
	// message on Channel, so messages arrive in the order of their ids. message is a JSON object with at least one
	// field, and gets the field "id".
	Append(ctx context.Context, workflowID string, at time.Time, data, message []byte) (id int64, err error)
	// Channel returns the name of the second channel.
	Channel(workflowID string) string
}
