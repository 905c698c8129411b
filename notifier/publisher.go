package notifier

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Publisher accepts events. NewPublisher returns one that sends them to Redis; Pace returns one that
// limits the rate of progress events.
type Publisher interface {
	// Publish accepts an event for sending. It does not wait for Redis and does not fail during an
	// outage: the error wraps ErrInvalidEvent or ErrClosed. Publish copies the event's Data. It
	// is safe for concurrent use.
	Publish(ev Event) error
}

// BackgroundPublisher is a Publisher that queues events and sends them in the background. Events
// of the same workflow id reach the log in the order of the calls of Publish, and those that wait
// at the same time share a round trip. During an outage it keeps up to PublisherOptions.Buffer
// events, and waits at most 1 s between two attempts to send. It is safe for concurrent use. Use
// NewPublisher to make one.
type BackgroundPublisher struct {
	options PublisherOptions
	sink    sink
	tel     *telemetry.Telemetry
	queue   *queue
	missed  sync.Map // workflow ids whose entry in the index could not be written

	ctx     context.Context // ends the sender
	stop    context.CancelFunc
	closing sync.Once
	closed  error // result of Close
}

var _ Publisher = (*BackgroundPublisher)(nil)

// sink is the storage of a publisher: an eventLog or, in tests, a fake.
type sink interface {
	append(ctx context.Context, workflowID string, entries []*entry) (last int64, begun bool, err error)
	writeIndex(ctx context.Context, workflowID string, own, first *Event) error
	ping(ctx context.Context, workflowID string) error
}

// NewPublisher returns a publisher that uses client. It does no I/O. Close does not close client. The
// error wraps ErrInvalidOptions.
func NewPublisher(client redis.UniversalClient, options PublisherOptions) (*BackgroundPublisher, error) {
	options = options.withDefaults()
	if err := errors.Join(options.validate(), checkClient("NewPublisher", client, options.Sharded)); err != nil {
		return nil, err
	}
	space, _ := keys.NewSpace(options.Namespace, options.ChannelPrefix) // validate has checked both
	return newPublisher(&eventLog{
		client:    client,
		sharded:   options.Sharded,
		space:     space,
		length:    options.LogLength,
		tasks:     options.SnapshotTasks,
		retention: options.Retention,
	}, options)
}

func newPublisher(s sink, options PublisherOptions) (*BackgroundPublisher, error) {
	tel, err := newTelemetry(options.Logger, options.Registerer, options.TracerProvider)
	if err != nil {
		return nil, err
	}
	for _, class := range []rediserr.Class{rediserr.Unavailable, rediserr.Denied, rediserr.Canceled, rediserr.Closed, rediserr.Permanent} {
		tel.Metrics.PublishErrors.WithLabelValues(class.String())
	}
	p := &BackgroundPublisher{options: options, sink: s, tel: tel}
	p.ctx, p.stop = context.WithCancel(context.Background())
	p.queue = newQueue(options.Buffer, tel.Metrics, func() { go p.send() })
	return p, nil
}

// Publish implements Publisher.
func (p *BackgroundPublisher) Publish(ev Event) error {
	if err := p.checkEvent(&ev); err != nil {
		return err
	}
	if !p.queue.put(normalize(ev)) {
		return fmt.Errorf("notifier: publish: %w", ErrClosed)
	}
	return nil
}

func (p *BackgroundPublisher) checkEvent(ev *Event) error { return ev.check(p.options.MaxDataBytes) }

// Append appends an event to the log and returns its ID. Unlike Publish it waits for Redis, and the
// event overtakes those that Publish has queued; use it only if you need the ID. Errors:
// ErrInvalidEvent, ErrUnavailable, ErrDenied, ErrClosed, or ctx's. After ErrUnavailable the event
// may be in the log nevertheless.
func (p *BackgroundPublisher) Append(ctx context.Context, ev Event) (id int64, err error) {
	if err := p.checkEvent(&ev); err != nil {
		return 0, err
	}
	if p.ctx.Err() != nil {
		return 0, fmt.Errorf("notifier: append: %w", ErrClosed)
	}
	e := &entry{Event: normalize(ev), Source: newSource(), Number: 1} // of its own, since it overtakes others
	id, err = p.append(ctx, ev.WorkflowID, []*entry{e})
	return id, rediserr.Wrap(ctx, "notifier: append", family, err)
}

// Channel returns the name of the pub/sub channel of a workflow id.
func (p *BackgroundPublisher) Channel(workflowID string) string {
	space, _ := keys.NewSpace(p.options.Namespace, p.options.ChannelPrefix)
	return space.Channel(workflowID)
}

// Flush waits until all events that were published before the call are in Redis or were dropped.
// It stops waiting when ctx ends or, if ctx has no deadline, after DrainTimeout at the latest.
// The error then says how many events remain, and wraps ctx's error and that of the outage. Those
// events are still sent later.
func (p *BackgroundPublisher) Flush(ctx context.Context) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, p.options.DrainTimeout, fmt.Errorf("%w of DrainTimeout", context.DeadlineExceeded))
		defer cancel()
	}
	upTo := p.queue.newest()
	for {
		left, changed, failure := p.queue.pending(upTo)
		if left == 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("notifier: %d events are not in Redis: %w", left, errors.Join(context.Cause(ctx), failure))
		case <-p.ctx.Done():
			return fmt.Errorf("notifier: %d events are not in Redis: %w", left, ErrClosed)
		}
	}
}

// Close makes Publish return ErrClosed, waits like Flush, and stops the publisher. Events that
// remain after that wait are lost: the error says how many, and they are counted as dropped. A
// command under way may then run for up to Timeout longer. Further calls wait for the first one
// and return its result.
func (p *BackgroundPublisher) Close(ctx context.Context) error {
	p.closing.Do(func() {
		p.queue.close()
		p.closed = p.Flush(ctx)
		p.stop()
		if lost := p.queue.clear(); lost > 0 {
			p.tel.Metrics.PublishDrops.Add(float64(lost))
			p.tel.Log.Error("events lost at shutdown", "op", "close", "family", family, "events", lost)
		}
	})
	return p.closed
}
