package compozy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/bridge/streamlog"
	"github.com/compozy/temporal-redis/notifier"
)

// Envelope has the fields of Compozy's streaming.Envelope.
type Envelope[ID ~string] struct {
	ID        int64
	ExecID    ID
	Type      string
	Timestamp time.Time
	Data      json.RawMessage
}

// StreamOptions convert between the adapter's types and the application's types. Both functions are required.
type StreamOptions[ID ~string, E, V any] struct {
	// Event returns the type and the data of the application's streaming.Event.
	Event func(E) (kind string, data any)
	// Envelope returns the application's streaming.Envelope.
	Envelope func(Envelope[ID]) V
}

// StreamPublisher has the methods of Compozy's streaming.Publisher. ID, E and V are the application's core.ID, Event
// and Envelope. It writes events to the execution's log, interleaved with the worker plugin's events, with increasing
// ids. It is safe for concurrent use.
//
// An event may have up to 1 MiB, unless [notifier.PublisherOptions.MaxDataBytes] is set.
type StreamPublisher[ID ~string, E, V any] struct {
	log     streamlog.Log
	hub     *notifier.Hub
	options StreamOptions[ID, E, V]
}

// NewStreamPublisher creates a [StreamPublisher]. It never closes publisher or hub, and panics if
// either of them or either function in the options is nil.
func NewStreamPublisher[ID ~string, E, V any](
	publisher *notifier.BackgroundPublisher, hub *notifier.Hub, o StreamOptions[ID, E, V],
) *StreamPublisher[ID, E, V] {
	if publisher == nil || hub == nil || o.Event == nil || o.Envelope == nil {
		panic("compozy: NewStreamPublisher needs a publisher, a hub and both functions; see worker.Plugin.Publisher and Subscriber")
	}
	return &StreamPublisher[ID, E, V]{log: private.Of(publisher).Stream, hub: hub, options: o}
}

// liveEnvelope is the JSON of Compozy's streaming.Envelope, without the id that the log adds.
type liveEnvelope struct {
	ExecID    string          `json:"exec_id"`
	Type      string          `json:"type"`
	Timestamp time.Time       `json:"ts"`
	Data      json.RawMessage `json:"data"`
}

// Publish appends an event to the execution's log, and publishes it on Channel and on workflow:<id>. It returns
// Compozy's errors for a missing id or type, and the errors of [notifier.BackgroundPublisher.Append].
//
// Publish blocks until Redis has stored the event. It waits up to [notifier.PublisherOptions.Timeout] for the reply,
// and about as long for room if Redis is nearly full. So at the start of an outage, a call or two may wait that long.
// Further calls for the same master fail immediately with [notifier.ErrUnavailable], and work again within a second
// after the master has recovered. Their events are not sent later.
func (p *StreamPublisher[ID, E, V]) Publish(ctx context.Context, execID ID, event E) (V, error) {
	var none V
	kind, data := p.options.Event(event)
	switch {
	case execID == "":
		return none, errors.New("streaming: exec id is required")
	case kind == "":
		return none, errors.New("streaming: event type is required")
	}

	payload, err := json.Marshal(data)
	if err != nil {
		return none, fmt.Errorf("streaming: marshal payload: %w", err)
	}
	body, err := json.Marshal(streamlog.Data{Type: kind, Data: payload})
	if err != nil {
		return none, fmt.Errorf("streaming: marshal payload: %w", err)
	}

	now := time.Now().UTC()
	live, err := json.Marshal(liveEnvelope{ExecID: string(execID), Type: kind, Timestamp: now, Data: payload})
	if err != nil {
		return none, fmt.Errorf("streaming: marshal payload: %w", err)
	}
	id, err := p.log.Append(ctx, string(execID), now, body, live)
	if err != nil {
		return none, fmt.Errorf("streaming: publish event: %w", err)
	}
	return p.options.Envelope(Envelope[ID]{ID: id, ExecID: execID, Type: kind, Timestamp: now, Data: payload}), nil
}

// Replay returns the events of the log after an id, oldest first, at most limit; 0 means all. Events of the worker
// plugin have the type status, progress or gap, and the JSON of the [notifier.Event] as data. It returns the errors of
// [notifier.Hub.Read].
func (p *StreamPublisher[ID, E, V]) Replay(ctx context.Context, execID ID, afterID int64, limit int) ([]V, error) {
	events, err := p.hub.Read(ctx, string(execID), afterID, limit)
	if err != nil {
		return nil, fmt.Errorf("streaming: fetch backlog: %w", err)
	}
	envelopes := make([]V, 0, len(events))
	for _, ev := range events {
		envelopes = append(envelopes, p.options.Envelope(envelopeOf(execID, ev)))
	}
	return envelopes, nil
}

func envelopeOf[ID ~string](execID ID, ev notifier.Event) Envelope[ID] {
	e := Envelope[ID]{ID: ev.ID, ExecID: execID, Type: string(ev.Kind), Timestamp: ev.Time}
	var s streamlog.Data
	err := json.Unmarshal(ev.Data, &s)
	if err == nil && ev.Kind == notifier.KindProgress && s.Type != "" { // the adapter published it
		e.Type, e.Data = s.Type, s.Data
		return e
	}
	e.Data, _ = json.Marshal(ev) // cannot fail, because the event was decoded from JSON
	return e
}

// Channel returns the channel on which Publish sends an execution's events, as the JSON of Compozy's
// streaming.Envelope and in the order of their ids. The worker plugin's own events are only in Replay.
func (p *StreamPublisher[ID, E, V]) Channel(execID ID) string {
	return p.log.Channel(string(execID))
}
