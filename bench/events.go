//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// subscribers is the number of subscribers that receive each message.
const subscribers = 50

// eventRows measure how fast events reach their subscribers.
func eventRows() []harness.Row {
	return []harness.Row{
		{
			Key: "pubsub_p99_vs_goredis", Target: harness.AtMost(0.7), How: "p99 from publish to 50 subscribers, 1,000 events a second; go-redis",
			Run: delivery{messages: 1000, interval: time.Millisecond, outcome: harness.LatencyP99}.run,
		},
		{
			Key: "pubsub_fanout_vs_goredis", Target: harness.AtLeast(10), How: "messages delivered to 50 subscribers per second; go-redis",
			Run: delivery{messages: 5000, outcome: harness.Throughput}.run,
		},
		{
			Key: "event_delay", Target: harness.AtMost(50),
			How: "p99 in ms from publish to subscriber, single events: the plugin's publisher, which waits for more; Append, which does not",
			Run: runEventDelay,
		},
		{
			Key: "event_delay_load", Target: harness.AtMost(200),
			How: "p99 in ms from a status to its subscriber, for the workflows of `load`: 20 concurrently; one alone",
			Run: runEventDelayAtLoad,
		},
	}
}

// delivery compares how fast the plugin's events and plain pub/sub messages reach all subscribers.
type delivery struct {
	messages int
	// interval is the time between two messages. If it is 0, messages are sent as fast as possible, and the only sample
	// is the total time divided by the number of deliveries.
	interval time.Duration
	outcome  func([]harness.Round) harness.Outcome
}

// open starts the subscribers of one side of the comparison, which record each message in received. It returns a
// function that publishes one message, and a function that stops the subscribers.
type open func(ctx context.Context, client *redis.Client, received *recorder) (publish func() error, end func(), err error)

func (d delivery) run(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	d.messages = env.Size(d.messages, 50)
	var rounds []harness.Round
	for i := range env.Rounds() + 1 { // the first round warms up
		var round harness.Round
		sides := []struct {
			open    open
			samples *[]time.Duration
		}{{openEvents, &round.Ours}, {openGoRedis, &round.Theirs}}
		if i%2 == 1 {
			sides[0], sides[1] = sides[1], sides[0]
		}
		for _, side := range sides {
			err := env.Scope(func(env *harness.Env) (err error) {
				*side.samples, err = d.measure(ctx, env, side.open)
				return err
			})
			if err != nil {
				return harness.Outcome{}, err
			}
		}
		if i > 0 {
			rounds = append(rounds, round)
		}
	}
	return d.outcome(rounds), nil
}

// measure publishes all messages and waits until every subscriber has received them.
func (d delivery) measure(ctx context.Context, env *harness.Env, open open) ([]time.Duration, error) {
	_, client, err := env.Redis(ctx, redisstate.DefaultPoolSize)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, errors.New("the subscribers did not receive all messages within a minute"))
	defer cancel()
	received := newRecorder(d.messages)
	publish, end, err := open(ctx, client, received)
	if err != nil {
		return nil, err
	}
	defer end()
	start := time.Now()
	for i := range d.messages {
		<-time.After(time.Until(start.Add(time.Duration(i) * d.interval)))
		if err := publish(); err != nil {
			return nil, err
		}
	}
	select {
	case <-received.all:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if d.interval == 0 {
		return []time.Duration{time.Since(start) / time.Duration(d.messages*subscribers)}, nil
	}
	var samples []time.Duration
	for _, latencies := range received.latencies {
		samples = append(samples, latencies...)
	}
	return samples, nil
}

// recorder records when the subscribers receive the messages of one measurement.
type recorder struct {
	messages  int               // how many messages each subscriber should receive
	latencies [][]time.Duration // one slice per subscriber; only that subscriber appends to it
	waiting   atomic.Int64      // subscribers that have not received all messages
	all       chan struct{}     // closed when no subscriber is waiting
}

func newRecorder(messages int) *recorder {
	r := &recorder{messages: messages, latencies: make([][]time.Duration, subscribers), all: make(chan struct{})}
	r.waiting.Store(subscribers)
	return r
}

// record notes that a subscriber has just received a message.
func (r *recorder) record(subscriber int, published time.Time) {
	l := &r.latencies[subscriber]
	*l = append(*l, time.Since(published))
	if len(*l) != r.messages {
		return
	}
	if r.waiting.Add(-1) == 0 {
		close(r.all)
	}
}

func openEvents(ctx context.Context, client *redis.Client, received *recorder) (publish func() error, end func(), err error) {
	log := slog.New(slog.DiscardHandler)
	publisher, err := notifier.NewPublisher(client, notifier.PublisherOptions{LogLength: 10_000, Logger: log, Registerer: prometheus.NewRegistry()})
	if err != nil {
		return nil, nil, err
	}
	hub, err := notifier.NewSubscriber(client, notifier.SubscriberOptions{Buffer: 10_000, Logger: log, Registerer: prometheus.NewRegistry()})
	if err != nil {
		return nil, nil, err
	}
	var receivers sync.WaitGroup
	end = func() {
		_ = publisher.Close(context.WithoutCancel(ctx))
		_ = hub.Close()
		receivers.Wait()
	}
	for i := range subscribers {
		subscription, err := hub.Subscribe(ctx, "bench")
		if err != nil {
			end()
			return nil, nil, err
		}
		receivers.Go(func() {
			for event := range subscription.Events() {
				if event.Kind == notifier.KindProgress { // gap events do not count, so lost events make the measurement time out
					received.record(i, event.Time)
				}
			}
		})
	}
	return func() error {
		return publisher.Publish(notifier.Event{Kind: notifier.KindProgress, WorkflowID: "bench", TaskID: "task", Attempt: 1})
	}, end, nil
}

func openGoRedis(ctx context.Context, client *redis.Client, received *recorder) (publish func() error, end func(), err error) {
	const channel = "workflow:bench"
	var subscriptions []*redis.PubSub
	var receivers sync.WaitGroup
	end = func() {
		for _, s := range subscriptions {
			_ = s.Close()
		}
		receivers.Wait()
	}
	for i := range subscribers {
		s := client.Subscribe(ctx, channel)
		subscriptions = append(subscriptions, s)
		if _, err := s.Receive(ctx); err != nil {
			end()
			return nil, nil, fmt.Errorf("subscribe: %w", err)
		}
		messages := s.Channel(redis.WithChannelSize(10_000))
		receivers.Go(func() {
			for m := range messages {
				nanos, _ := strconv.ParseInt(m.Payload, 10, 64)
				received.record(i, time.Unix(0, nanos))
			}
		})
	}
	return func() error { return client.Publish(ctx, channel, time.Now().UnixNano()).Err() }, end, nil
}
