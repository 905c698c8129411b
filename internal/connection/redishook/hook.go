// Package redishook instruments a Redis client. For each command or pipeline it records a span
// and the duration, logs a warning if it was slow, and passes the result to the observers
// of the client.
//
// A command outside any trace gets no span, unless it belongs to an API call that the user's program has made
// (telemetry.OfCall).
//
// Spans, metrics and logs never contain the arguments of commands, or their replies.
package redishook

import (
	"cmp"
	"context"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"weak"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/connection/health"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/redislog"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Observer receives the result of each operation of a client.
type Observer func(err error, class rediserr.Class)

// hook implements redis.Hook.
type hook struct {
	clientLog *redislog.Sink
	slowLog   *slowLog
	tracer    trace.Tracer
	attrs     []attribute.KeyValue // added to each span
	durations *prometheus.HistogramVec
	observers sync.Map // set of *Observer; a program may open several redisstate.Conns on a client
}

// hooks holds the hook of each client, because go-redis neither lists nor removes hooks. Its keys
// are weak pointers, so that it keeps no client alive.
var hooks sync.Map

// Add instruments client, unless an earlier call has done so, and passes the result of each operation to observe until
// remove is called. Operations that last at least the duration slow are logged as warnings, at most one a minute. A
// negative duration turns the warnings off. On a Cluster an operation counts once, with its redirects. Add does nothing
// if client is neither a *redis.Client nor a *redis.ClusterClient.
func Add(client redis.UniversalClient, tel *telemetry.Telemetry, slow time.Duration, observe Observer) (remove func()) {
	h := &hook{
		clientLog: &redislog.Sink{Log: tel.Log},
		slowLog:   &slowLog{log: tel.Log, threshold: slow},
		tracer:    tel.Tracer,
		attrs:     []attribute.KeyValue{attribute.String("db.system.name", "redis")},
		durations: tel.Metrics.OpDuration,
	}
	switch c := client.(type) {
	case *redis.Client:
		h.attrs = append(h.attrs, serverAttributes(c.Options())...)
		h = addOnce(c, h, c.AddHook)
	case *redis.ClusterClient:
		h = addOnce(c, h, c.AddHook)
	}
	h.observers.Store(&observe, nil)
	return func() { h.observers.Delete(&observe) }
}

// addOnce returns the hook of client. If it has none yet, addOnce adds fresh.
func addOnce[T any](client *T, fresh *hook, addHook func(redis.Hook)) *hook {
	key := weak.Make(client)
	stored, hadOne := hooks.LoadOrStore(key, fresh)
	if !hadOne {
		runtime.AddCleanup(client, func(key weak.Pointer[T]) { hooks.Delete(key) }, key)
		addHook(fresh)
	}
	h, _ := stored.(*hook) // the map holds only values of the type *hook
	return h
}

// serverAttributes returns the span attributes of a server, as in the semantic conventions of
// OpenTelemetry for Redis.
func serverAttributes(o *redis.Options) []attribute.KeyValue {
	attrs := []attribute.KeyValue{attribute.String("db.namespace", strconv.Itoa(o.DB))}
	host, port, err := net.SplitHostPort(o.Addr)
	if err != nil {
		return attrs // a sentinel client has no fixed address, and a unix socket no port
	}
	n, _ := strconv.Atoi(port)
	return append(attrs, attribute.String("server.address", host), attribute.Int("server.port", n))
}

// DialHook returns next: a failed dial is recorded as the error of its command.
func (h *hook) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook records one command.
func (h *hook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		ctx, op := h.begin(ctx, cmd.Name(), cmd)
		err := next(ctx, cmd)
		h.end(ctx, op, err)
		return err
	}
}

// ProcessPipelineHook records a pipeline or a transaction as one operation.
func (h *hook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		name, queued := "pipeline", cmds
		if len(cmds) >= 2 && cmds[0].Name() == "multi" {
			name = "multi"
			queued = cmds[1 : len(cmds)-1] // without MULTI and EXEC
		}
		ctx, op := h.begin(ctx, name, queued...)
		err := next(ctx, cmds)
		h.end(ctx, op, rediserr.PipelineError(err, cmds))
		return err
	}
}

// operation is a command or a batch of commands that is in flight.
type operation struct {
	name  string // for metrics and logs: the command's name, "pipeline" or "multi"
	began time.Time
	span  trace.Span
}

var clientSpan = trace.WithSpanKind(trace.SpanKindClient)

// begin starts an operation, and returns the context for its commands.
func (h *hook) begin(ctx context.Context, name string, cmds ...redis.Cmder) (context.Context, operation) {
	title := spanName(name, cmds)
	began := time.Now()
	ctx = redislog.NewContext(ctx, h.clientLog)
	ctx, span := h.tracer.Start(ctx, title, clientSpan)
	if span.IsRecording() {
		span.SetAttributes(h.attrs...)
		span.SetAttributes(attribute.String("db.operation.name", title))
		if len(cmds) != 1 {
			span.SetAttributes(attribute.Int("db.operation.batch.size", len(cmds)))
		}
	}
	return ctx, operation{name: name, began: began, span: span}
}

// end passes the result of an operation to the observers, the span, the metric and the log.
func (h *hook) end(ctx context.Context, op operation, err error) {
	took := time.Since(op.began)
	class := rediserr.Classify(ctx, err)
	failedProbe := err != nil && health.IsProbe(ctx)
	if !failedProbe { // the health monitor counts failed probes itself
		h.notifyObservers(err, class)
	}

	outcome, failed := outcomeOf(err, class)
	if failed {
		markFailed(op.span, err, outcome)
	}
	h.durations.WithLabelValues(op.name, outcome).Observe(took.Seconds())
	op.span.End()

	// An operation that Redis did not serve is part of an outage, which the health monitor logs once.
	served := class == rediserr.OK || class == rediserr.NotFound || class == rediserr.Permanent
	if served {
		h.slowLog.warnIfSlow(ctx, op.name, took)
	}
}

func (h *hook) notifyObservers(err error, class rediserr.Class) {
	for observer := range h.observers.Range {
		if observe, ok := observer.(*Observer); ok {
			(*observe)(err, class)
		}
	}
}

// outcomeOf returns the label "outcome" of the metric. A missing key is not a failure, nor is an optimistic
// transaction that lost a race.
func outcomeOf(err error, class rediserr.Class) (outcome string, failed bool) {
	switch {
	case class == rediserr.OK, class == rediserr.NotFound:
		return rediserr.OK.String(), false
	case rediserr.ReasonOf(err) == rediserr.ReasonConflict:
		return string(rediserr.ReasonConflict), false
	}
	return class.String(), true
}

// markFailed marks the span as failed, with the code of the error reply, or else with the outcome. It leaves out the
// text of err, which may contain the command's arguments.
func markFailed(span trace.Span, err error, outcome string) {
	code := rediserr.Code(err)
	if code != "" {
		span.SetAttributes(attribute.String("db.response.status_code", code))
	}
	// NOSCRIPT is not a failure. It is normal for the first call of a script, and the client then sends the script's
	// source.
	if code == "NOSCRIPT" {
		return
	}
	span.SetAttributes(attribute.String("error.type", cmp.Or(code, outcome)))
	span.SetStatus(codes.Error, outcome)
}

// spanName returns the name of a span by the semantic conventions of OpenTelemetry: "GET" for one command, also
// in a batch; "PIPELINE GET" for a batch of the same command; "PIPELINE" for a mixed one.
func spanName(batch string, cmds []redis.Cmder) string {
	switch {
	case len(cmds) == 1:
		return strings.ToUpper(cmds[0].Name())
	case len(cmds) > 1 && allSame(cmds):
		return strings.ToUpper(batch + " " + cmds[0].Name())
	}
	return strings.ToUpper(batch)
}

func allSame(cmds []redis.Cmder) bool {
	first := cmds[0].Name()
	return !slices.ContainsFunc(cmds[1:], func(c redis.Cmder) bool { return c.Name() != first })
}
