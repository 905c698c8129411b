package compozy_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/notifier"
)

// These types and interfaces are Compozy's, from its packages streaming and core, under other names.
type (
	hostID    string
	hostEvent struct {
		Type string
		Data any
	}
	hostEnvelope struct {
		ID        int64           `json:"id"`
		ExecID    hostID          `json:"exec_id"`
		Type      string          `json:"type"`
		Timestamp time.Time       `json:"ts"`
		Data      json.RawMessage `json:"data"`
	}
	hostPublisher interface {
		Publish(ctx context.Context, execID hostID, event hostEvent) (hostEnvelope, error)
		Replay(ctx context.Context, execID hostID, afterID int64, limit int) ([]hostEnvelope, error)
		Channel(execID hostID) string
	}
)

// These are arguments of Replay, and of notifier.Hub.Read.
const (
	fromStart = 0
	noLimit   = 0
)

func (h harness) streams() hostPublisher {
	return compozy.NewStreamPublisher(h.publisher, h.hub, compozy.StreamOptions[hostID, hostEvent, hostEnvelope]{
		Event:    func(e hostEvent) (string, any) { return e.Type, e.Data },
		Envelope: func(e compozy.Envelope[hostID]) hostEnvelope { return hostEnvelope(e) },
	})
}

func TestStreamPublisher_replays_published_events(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	h := newHarness(t)
	streams := h.streams()
	var lastID int64
	for n := range 3 {
		e, err := streams.Publish(ctx, "exec", hostEvent{Type: "llm_chunk", Data: map[string]int{"n": n}})
		must(t, err)
		if e.ID <= lastID || e.ExecID != "exec" || e.Type != "llm_chunk" || string(e.Data) != fmt.Sprintf(`{"n":%d}`, n) {
			t.Errorf("got %+v; want chunk %d with an id above %d", e, n, lastID)
		}
		lastID = e.ID
	}
	must(t, h.publisher.Publish(notifier.Event{WorkflowID: "exec", Status: notifier.StatusSuccess, Final: true}))
	must(t, h.publisher.Flush(ctx))

	rest, err := streams.Replay(ctx, "exec", lastID-1, noLimit)
	must(t, err)
	if len(rest) != 2 || rest[0].ID != lastID || string(rest[0].Data) != `{"n":2}` {
		t.Fatalf("got %+v; want the last chunk and one more event", rest)
	}
	if rest[1].Type != "status" || !strings.Contains(string(rest[1].Data), `"SUCCESS"`) {
		t.Errorf("got %+v; want the plugin's status", rest[1])
	}

	const limit = 2
	some, err := streams.Replay(ctx, "exec", fromStart, limit)
	if err != nil || len(some) != limit {
		t.Errorf("got %d events, %v; want %d", len(some), err, limit)
	}
}

// Compozy's routers subscribe to Channel, decode each message as an envelope, and drop those whose id is not higher
// than the last.
func TestStreamPublisher_sends_live_events_as_Replay_returns_them(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	h := newHarness(t)
	streams := h.streams()
	live := h.subscribe(t, streams.Channel("exec 1"))
	const events = 20
	var publishers sync.WaitGroup
	for n := range events {
		publishers.Go(func() {
			if _, err := streams.Publish(ctx, "exec 1", hostEvent{Type: "llm_chunk", Data: map[string]int{"n": n}}); err != nil {
				t.Error(err)
			}
		})
	}
	publishers.Wait()

	replayed, err := streams.Replay(ctx, "exec 1", fromStart, noLimit)
	if err != nil || len(replayed) != events {
		t.Fatalf("got %d events, %v; want %d", len(replayed), err, events)
	}
	for _, want := range replayed {
		var got hostEnvelope
		must(t, json.Unmarshal(live(), &got))
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v; want %+v", got, want)
		}
	}
}

func TestStreamPublisher_also_sends_progress_to_the_channel_of_the_workflow(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	live := h.subscribe(t, "workflow:exec%201")
	published, err := h.streams().Publish(t.Context(), "exec 1", hostEvent{Type: "llm_chunk", Data: "Hi"})
	must(t, err)
	var got notifier.Event
	must(t, json.Unmarshal(live(), &got))
	if got.ID != published.ID || got.Kind != notifier.KindProgress || string(got.Data) != `{"stream_type":"llm_chunk","data":"Hi"}` {
		t.Errorf("got %+v; want the chunk as progress", got)
	}
	if channel := h.streams().Channel("exec 1"); channel != "temporal-redis:stream:exec%201" {
		t.Errorf("got the channel %q; want one that the ACL rules allow, and that workflow:* does not match", channel)
	}
}

// subscribe returns a function that waits for the next message on a channel.
func (h harness) subscribe(t *testing.T, channel string) (next func() []byte) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	subscription := h.client.Subscribe(ctx, channel)
	t.Cleanup(func() { _ = subscription.Close() })
	_, err := subscription.Receive(ctx) // the confirmation
	must(t, err)
	return func() []byte {
		m, err := subscription.ReceiveMessage(ctx)
		must(t, err)
		return []byte(m.Payload)
	}
}

func TestStreamPublisher_returns_Compozys_errors_for_invalid_input(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	streams := newHarness(t).streams()
	_, err := streams.Publish(ctx, "", hostEvent{Type: "x", Data: 1})
	wantErrorText(t, err, "streaming: exec id is required")
	_, err = streams.Publish(ctx, "exec", hostEvent{})
	wantErrorText(t, err, "streaming: event type is required")
	_, err = streams.Publish(ctx, "exec", hostEvent{Type: "x", Data: func() {}})
	if err == nil || !strings.HasPrefix(err.Error(), "streaming: marshal payload") {
		t.Errorf("got %v; want an error of marshaling", err)
	}
}

func TestStreamPublisher_takes_up_to_1_MiB_by_default(t *testing.T) {
	t.Parallel()
	streams := newHarness(t).streams()
	_, err := streams.Publish(t.Context(), "exec", hostEvent{Type: "complete", Data: strings.Repeat("x", 1<<20-100)})
	must(t, err)
	_, err = streams.Publish(t.Context(), "exec", hostEvent{Type: "complete", Data: strings.Repeat("x", 1<<20)})
	if !errors.Is(err, notifier.ErrInvalidEvent) {
		t.Errorf("got %v above the limit; want ErrInvalidEvent", err)
	}
}
