package compozy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/bus"
	"github.com/compozy/temporal-redis/notifier"
)

// subscribeTimeout bounds how long a subscription waits for Redis.
const subscribeTimeout = 5 * time.Second

// Subscribe returns the messages that are published on these channels from now on. The
// returned channel is closed when ctx ends or the adapter is closed.
func (n *NotificationSystem[M, X]) Subscribe(ctx context.Context, channels ...string) (<-chan M, error) {
	if len(channels) == 0 {
		return nil, n.notSubscribed(errors.New("at least one channel must be specified"))
	}
	return n.subscribe(ctx, channels, false)
}

// SubscribePattern is Subscribe for all channels that match the patterns, as in PSUBSCRIBE.
// It returns each event of channels workflow:<id> once. Messages of other channels are lost
// while the connection is down.
func (n *NotificationSystem[M, X]) SubscribePattern(ctx context.Context, patterns ...string) (<-chan M, error) {
	if len(patterns) == 0 {
		return nil, n.notSubscribed(errors.New("at least one pattern must be specified"))
	}
	return n.subscribe(ctx, patterns, true)
}

// SubscribeToWorkflow returns the events of a workflow and its tasks.
func (n *NotificationSystem[M, X]) SubscribeToWorkflow(ctx context.Context, workflowID string) (<-chan M, error) {
	return n.Subscribe(ctx, workflowChannel+workflowID)
}

// SubscribeToTask returns the messages on task:<id>.
func (n *NotificationSystem[M, X]) SubscribeToTask(ctx context.Context, taskID string) (<-chan M, error) {
	return n.Subscribe(ctx, taskChannel+taskID)
}

// SubscribeToAllWorkflows returns the events of all workflows.
func (n *NotificationSystem[M, X]) SubscribeToAllWorkflows(ctx context.Context) (<-chan M, error) {
	return n.SubscribePattern(ctx, workflowChannel+"*")
}

// SubscribeToAllTasks returns the messages on task:<id> for all ids.
func (n *NotificationSystem[M, X]) SubscribeToAllTasks(ctx context.Context) (<-chan M, error) {
	return n.SubscribePattern(ctx, taskChannel+"*")
}

func (n *NotificationSystem[M, X]) notSubscribed(err error) error {
	n.count(func(m *NotificationMetrics) { m.SubscribeErrors++ })
	return err
}

// subscribe makes a subscription to channels or patterns.
func (n *NotificationSystem[M, X]) subscribe(ctx context.Context, names []string, patterns bool) (<-chan M, error) {
	if !n.begin() {
		return nil, n.notSubscribed(errClosed)
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(n.ctx, cancel)
	s := &subscription[M, X]{system: n, ctx: ctx, out: make(chan M, 100)}
	listen := s.listen
	if patterns {
		listen = s.listenPattern
	}
	var err error
	for _, name := range names {
		if err = listen(name); err != nil {
			cancel()
			break
		}
	}
	go func() {
		defer n.end()
		defer stop()
		s.reading.Wait()
		close(s.out)
	}()
	if err != nil {
		return nil, n.notSubscribed(fmt.Errorf("failed to confirm subscription: %w", err))
	}
	return s.out, nil
}

// subscription is one call of Subscribe or SubscribePattern, for one or several channels.
type subscription[M, X any] struct {
	system  *NotificationSystem[M, X]
	ctx     context.Context //nolint:containedctx // ends with the subscription
	out     chan M
	reading sync.WaitGroup
}

// listen adds a channel.
func (s *subscription[M, X]) listen(channel string) error {
	id, ofWorkflow := strings.CutPrefix(channel, workflowChannel)
	if !ofWorkflow {
		return s.listenPlain(channel, false)
	}
	sub, err := s.system.hub.Subscribe(s.ctx, id)
	if err == nil {
		s.reading.Go(func() { s.read(sub.Events(), "*") })
	}
	return err
}

// listenPattern adds the channels that match a pattern: those of workflows from the event logs, others from
// pub/sub.
func (s *subscription[M, X]) listenPattern(pattern string) error {
	if _, err := matches(pattern, ""); err != nil {
		return err
	}
	if mayMatchWorkflows(pattern) {
		all, err := s.system.hub.SubscribeAll(s.ctx)
		if err != nil {
			return err
		}
		s.reading.Go(func() { s.read(all.Events(), pattern) })
	}
	if strings.HasPrefix(pattern, workflowChannel) {
		return nil
	}
	return s.listenPlain(pattern, true)
}

// maxWaiting is how many messages of a plain pub/sub channel wait for a slow subscriber.
const maxWaiting = 1000

// listenPlain subscribes to a plain pub/sub channel or to a pattern, and waits until Redis confirms that.
func (s *subscription[M, X]) listenPlain(name string, pattern bool) (err error) {
	ctx, cancel := context.WithTimeout(s.ctx, subscribeTimeout)
	defer cancel()
	results, waiting := make(chan error, 16), make(chan Message, maxWaiting)
	report := func(err error) {
		select {
		case results <- err:
		default:
		}
	}
	b := bus.New(s.system.client, bus.Options{
		ProbeEvery: time.Second, Timeout: 3 * time.Second, Op: "compozy: subscribe", Family: "events", Log: s.system.options.Logger,
		Patterns: pattern,
	})
	s.reading.Go(func() {
		defer b.Close()
		for {
			select {
			case m := <-waiting:
				s.deliver(m)
			case <-s.ctx.Done():
				return
			}
		}
	})
	b.Subscribe(name, bus.Listener{State: report, Message: func(m *redis.Message) {
		if !strings.HasPrefix(m.Channel, workflowChannel) { // the event logs have those
			s.queue(waiting, Message{Channel: m.Channel, Payload: []byte(m.Payload), Time: time.Now()})
		}
	}})
	for {
		select {
		case err = <-results:
			if !errors.Is(err, notifier.ErrUnavailable) {
				return err
			}
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// queue adds a message to those that wait for the subscriber. If these are too many, it drops the oldest.
func (s *subscription[M, X]) queue(waiting chan Message, m Message) {
	for {
		select {
		case waiting <- m:
			return
		default:
		}
		select {
		case <-waiting:
			s.system.count(func(m *NotificationMetrics) { m.DroppedMessages++ })
		default:
		}
	}
}

// read delivers the events of channels that match a pattern. It skips snapshots, which describe the past.
func (s *subscription[M, X]) read(events <-chan notifier.Event, pattern string) {
	for ev := range events {
		channel := workflowChannel + ev.WorkflowID
		if wanted, _ := matches(pattern, channel); wanted && !ev.Snapshot {
			s.deliver(Message{Channel: channel, Payload: payloadOf(ev), Time: time.Now()})
		}
	}
}

// payloadOf returns the JSON of a WorkflowEvent for an event.
func payloadOf(ev notifier.Event) []byte {
	if ev.Kind == notifier.KindProgress && ev.RunID == "" && ev.Data != nil {
		return ev.Data // published by the adapter
	}
	body, err := json.Marshal(struct {
		WorkflowEvent
		Data notifier.Event `json:"data"` // instead of the map
	}{WorkflowEvent{TaskID: ev.TaskID, WorkflowID: ev.WorkflowID, Event: string(ev.Kind), Status: string(ev.Status), Timestamp: ev.Time}, ev})
	if err != nil { // Data is JSON, or it would not have been published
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
