package notifier

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// send sends events until there are none. It runs on a goroutine of its own. Each round takes some events,
// and ends when all of them are in Redis.
func (p *BackgroundPublisher) send() {
	for p.ctx.Err() == nil {
		if p.options.Linger > 0 {
			select {
			case <-time.After(p.options.Linger):
			case <-p.queue.urgent:
			case <-p.ctx.Done():
			}
		}
		batches := p.queue.take()
		if len(batches) == 0 {
			return
		}
		if p.deliverAll(batches) == nil && p.queue.setFailure(nil) {
			p.tel.Log.Info("publishing again", "op", "publish", "family", family)
		}
	}
}

// deliverAll delivers batches at the same time.
func (p *BackgroundPublisher) deliverAll(batches map[string][]*entry) error {
	var all errgroup.Group
	all.SetLimit(p.options.Concurrency)
	for id, batch := range batches {
		if len(batches) == 1 { // another goroutine would wait for its turn on a busy machine
			return p.deliver(id, batch)
		}
		all.Go(func() error { return p.deliver(id, batch) })
	}
	return all.Wait()
}

// deliver appends a batch to the log, again after each failure that means an outage. It may then be in
// the log twice; readers leave out repeated events. It returns an error if the publisher was closed before.
func (p *BackgroundPublisher) deliver(workflowID string, batch []*entry) error {
	ctx := withTrace(p.ctx, batch)
	var retry backoff.Backoff
	for {
		var err error
		if retry.Failures > 0 {
			// Test the server first: one that hangs would later execute every append that was sent to
			// it meanwhile.
			err = p.withTimeout(p.ctx, func(ctx context.Context) error { return p.sink.ping(ctx, workflowID) })
		}
		if err == nil {
			_, err = p.append(ctx, workflowID, batch)
		}
		if err == nil {
			p.queue.done(workflowID, false)
			return nil
		}
		if p.ctx.Err() != nil {
			return ErrClosed
		}
		class := rediserr.Classify(p.ctx, err)
		p.tel.Metrics.PublishErrors.WithLabelValues(class.String()).Inc()
		err = rediserr.Wrap(p.ctx, "notifier: publish", family, err)
		if !isOutage(class) {
			// So that these events do not block later ones. This also happens if the host closes the client
			// before the publisher.
			p.tel.Log.Error("events dropped: they cannot be published", "op", "publish", "family", family, "events", len(batch), "error", err)
			p.queue.done(workflowID, true)
			return nil
		}
		if p.queue.setFailure(err) {
			p.tel.Log.Warn("publishing paused; events are kept", "op", "publish", "family", family, "error", err)
		}
		if retry.Wait(p.ctx) != nil {
			return ErrClosed
		}
	}
}

// isOutage reports whether sending may succeed later, by itself or after an operator has acted, so
// that the publisher keeps the events.
func isOutage(class rediserr.Class) bool {
	return class == rediserr.Unavailable || class == rediserr.Denied || class == rediserr.Canceled
}

// append appends entries to the log and updates the index.
func (p *BackgroundPublisher) append(ctx context.Context, workflowID string, entries []*entry) (last int64, err error) {
	ctx, span := p.tel.Tracer.Start(ctx, telemetry.SpanPublish,
		trace.WithSpanKind(trace.SpanKindProducer), trace.WithAttributes(telemetry.AttrEvents.Int(len(entries))))
	defer span.End()
	begun := false
	err = p.withTimeout(ctx, func(ctx context.Context) (err error) {
		last, begun, err = p.sink.append(ctx, workflowID, entries)
		return err
	})
	if err != nil {
		span.SetStatus(codes.Error, rediserr.Classify(ctx, err).String())
		p.missed.Store(workflowID, true) // a run may have begun, which the next append would not say
		return 0, err
	}
	p.tel.Metrics.PubSubMsgs.WithLabelValues(telemetry.Published).Add(float64(len(entries)))
	p.updateIndex(workflowID, entries, begun)
	return last, nil
}

// withTimeout runs one round trip within PublisherOptions.Timeout.
func (p *BackgroundPublisher) withTimeout(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, p.options.Timeout)
	defer cancel()
	return do(ctx)
}

// withTrace returns ctx with the first trace context among the entries, so that the span of the append
// belongs to that trace.
func withTrace(ctx context.Context, entries []*entry) context.Context {
	for _, e := range entries {
		if e.Traceparent != "" {
			return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": e.Traceparent})
		}
	}
	return ctx
}
