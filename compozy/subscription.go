package compozy

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/bus"
	"github.com/compozy/temporal-redis/notifier"
)

// subscribeTimeout bounds how long a subscription waits for Redis.
const subscribeTimeout = 5 * time.Second

// subscription is one call of Subscribe or SubscribePattern, for one or several channels.
type subscription[M, X any] struct {
	system     *NotificationSystem[M, X]
	ctx        context.Context // canceled when the subscription ends
	out        chan M
	plain      chan Message   // queued messages of plain channels; nil without such channels
	delivering sync.WaitGroup // goroutines that send to out
}

// listenToChannel adds a channel. A workflow channel is read from its event log, any other from pub/sub.
func (s *subscription[M, X]) listenToChannel(channel string) error {
	id, ofWorkflow := strings.CutPrefix(channel, workflowChannel)
	if !ofWorkflow {
		return s.listenPlain(s.system.channels, channel)
	}
	log, err := s.system.hub.Subscribe(s.ctx, id, notifier.WithStatusSource(nil)) // a channel has only what is published
	if err != nil {
		return err
	}
	s.delivering.Go(func() { s.deliverEvents(log.Events(), "*") })
	return nil
}

// listenToPattern adds the channels that match a pattern. Workflow channels are read from the event
// logs, others from pub/sub.
func (s *subscription[M, X]) listenToPattern(pattern string) error {
	if _, err := matches(pattern, ""); err != nil { // only checks the pattern
		return err
	}
	if mayMatchWorkflows(pattern) {
		all, err := s.system.hub.SubscribeAll(s.ctx, notifier.WithStatusSource(nil))
		if err != nil {
			return err
		}
		s.delivering.Go(func() { s.deliverEvents(all.Events(), pattern) })
	}
	if strings.HasPrefix(pattern, workflowChannel) {
		return nil
	}
	return s.listenPlain(s.system.patterns, pattern)
}

// maxQueued is how many plain pub/sub messages are queued for a slow subscriber.
const maxQueued = 1000

// listenPlain subscribes to a plain pub/sub channel or to a pattern, and waits until Redis confirms that.
func (s *subscription[M, X]) listenPlain(connection *bus.Bus, name string) error {
	if s.plain == nil {
		s.plain = make(chan Message, maxQueued)
		s.delivering.Go(s.deliverPlain)
	}
	states := make(chan error, 16)
	report := func(state error) {
		select {
		case states <- state:
		default: // nobody waits for the confirmation anymore
		}
	}
	unsubscribe := connection.Subscribe(name, bus.Listener{State: report, Message: s.queuePlain})
	context.AfterFunc(s.ctx, unsubscribe)
	return s.awaitConfirmation(states)
}

// awaitConfirmation waits until Redis confirms or rejects a subscription, and returns nil or the rejection. It keeps
// waiting through an outage, for at most subscribeTimeout.
func (s *subscription[M, X]) awaitConfirmation(states <-chan error) error {
	ctx, cancel := context.WithTimeout(s.ctx, subscribeTimeout)
	defer cancel()
	var outage error
	for {
		select {
		case state := <-states:
			if !errors.Is(state, notifier.ErrUnavailable) {
				return state
			}
			outage = state
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), outage)
		}
	}
}

// queuePlain queues a message for the subscriber. If the queue is full, it drops the oldest
// message: it runs on the connection that all subscribers share, and must not block.
func (s *subscription[M, X]) queuePlain(received *redis.Message) {
	if strings.HasPrefix(received.Channel, workflowChannel) {
		return // messages of workflow channels are delivered from the event logs instead
	}
	m := Message{Channel: received.Channel, Payload: []byte(received.Payload), Time: time.Now()}
	for {
		select {
		case s.plain <- m:
			return
		default:
		}
		select {
		case <-s.plain:
			s.system.count(func(m *NotificationMetrics) { m.DroppedMessages++ })
		default:
		}
	}
}

func (s *subscription[M, X]) deliverPlain() {
	for {
		select {
		case m := <-s.plain:
			s.deliver(m)
		case <-s.ctx.Done():
			return
		}
	}
}

// deliverEvents delivers the events of channels that match a pattern. It skips snapshots, which describe the past.
func (s *subscription[M, X]) deliverEvents(events <-chan notifier.Event, pattern string) {
	for ev := range events {
		channel := workflowChannel + ev.WorkflowID
		wanted, _ := matches(pattern, channel) // listenToPattern has checked the pattern
		if wanted && !ev.Snapshot {
			s.deliver(Message{Channel: channel, Payload: payloadOf(ev), Time: time.Now()})
		}
	}
}

// payloadOf returns the JSON of a WorkflowEvent for an event.
func payloadOf(ev notifier.Event) []byte {
	if ev.Kind == notifier.KindProgress && ev.RunID == "" && ev.Data != nil {
		return ev.Data // published by the adapter
	}
	head := WorkflowEvent{TaskID: ev.TaskID, WorkflowID: ev.WorkflowID, Event: string(ev.Kind), Status: string(ev.Status), Timestamp: ev.Time}
	body, err := json.Marshal(struct {
		WorkflowEvent
		Data notifier.Event `json:"data"` // shadows the map WorkflowEvent.Data
	}{head, ev})
	if err != nil { // should not happen: ev.Data was valid JSON when it was published
		return []byte("{}")
	}
	return body
}

func (s *subscription[M, X]) deliver(m Message) {
	select {
	case s.out <- s.system.options.Message(m):
		s.system.count(func(m *NotificationMetrics) { m.MessagesReceived++ })
	case <-s.ctx.Done():
	}
}
