// Package redishook instruments a Redis client. For each command or pipeline it records a span
// and the duration, logs a warning if it was slow, and passes the result to the observers
// of the client.
//
// None of these ever contains arguments or replies.
package redishook

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"regexp"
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

type hook struct {
	log       *slog.Logger
	clientLog *redislog.Sink
	tracer    trace.Tracer
	hist      *prometheus.HistogramVec
	slow      time.Duration // negative: never
	attrs     []attribute.KeyValue
	observers sync.Map // set of *Observer; a host may open several redisstate.Conns on a client

	mu       sync.Mutex
	warnedAt time.Time // of a slow operation
	unlogged int       // slow operations since then
}

// hooks holds the hooks by weak pointer to their clients.
var hooks sync.Map

// Add adds a hook to client, unless it has one, and an observer until remove is called. Operations that
// take slow or longer are logged as warnings, one a minute; a negative value means none. On a Cluster an operation
// counts once, with its redirections. Add does nothing if client is neither a *redis.Client nor a
// *redis.ClusterClient.
func Add(client redis.UniversalClient, tel *telemetry.Telemetry, slow time.Duration, observe Observer) (remove func()) {
	h := &hook{
		log: tel.Log, clientLog: &redislog.Sink{Log: tel.Log}, tracer: tel.Tracer, hist: tel.Metrics.OpDuration, slow: slow,
		attrs: []attribute.KeyValue{attribute.String("db.system.name", "redis")},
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

func addOnce[T any](client *T, fresh *hook, add func(redis.Hook)) *hook {
	key := weak.Make(client)
	known, seen := hooks.LoadOrStore(key, fresh)
	if !seen {
		runtime.AddCleanup(client, func(key weak.Pointer[T]) { hooks.Delete(key) }, key)
		add(fresh)
	}
	h, _ := known.(*hook) // the map has no other values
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
		ctx, end := h.start(ctx, "", cmd)
		err := next(ctx, cmd)
		end(err)
		return err
	}
}

// ProcessPipelineHook records a pipeline or a transaction as one operation.
func (h *hook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		batch, queued := "pipeline", cmds
		if n := len(cmds); n >= 2 && cmds[0].Name() == "multi" {
			batch, queued = "multi", cmds[1:n-1]
		}
		ctx, end := h.start(ctx, batch, queued...)
		err := next(ctx, cmds)
		end(rediserr.PipelineError(err, cmds))
		return err
	}
}

var clientSpan = trace.WithSpanKind(trace.SpanKindClient)

// start begins an operation: a command, or a batch of them. Its span is named as in the semantic
// conventions, where a pipeline of one command counts as that command.
func (h *hook) start(ctx context.Context, batch string, cmds ...redis.Cmder) (_ context.Context, end func(error)) {
	command := commonName(cmds)
	name := strings.ToUpper(command)
	if len(cmds) != 1 {
		name = strings.TrimSpace(strings.ToUpper(batch) + " " + name)
	}
	began := time.Now()
	ctx, span := h.tracer.Start(redislog.NewContext(ctx, h.clientLog), name, clientSpan)
	if span.IsRecording() {
		span.SetAttributes(h.attrs...)
		span.SetAttributes(attribute.String("db.operation.name", name))
		if len(cmds) != 1 {
			span.SetAttributes(attribute.Int("db.operation.batch.size", len(cmds)))
		}
	}
	return ctx, func(err error) { h.end(ctx, cmp.Or(batch, command), span, time.Since(began), err) }
}

// commonName returns the name of the commands if they all have the same, else "".
func commonName(cmds []redis.Cmder) string {
	if len(cmds) == 0 {
		return ""
	}
	name := cmds[0].Name()
	if slices.ContainsFunc(cmds[1:], func(c redis.Cmder) bool { return c.Name() != name }) {
		return ""
	}
	return name
}

// blocking matches commands that wait on the server, so that they never count as slow.
var blocking = regexp.MustCompile("^(b[lrz].*(pop|move).*|xread.*|wait|[ps]?subscribe)$")

func (h *hook) end(ctx context.Context, op string, span trace.Span, took time.Duration, err error) {
	class := rediserr.Classify(ctx, err)
	if err == nil || !health.IsProbe(ctx) {
		h.notifyObservers(err, class)
	}
	outcome := class.String()
	switch {
	case class == rediserr.OK, class == rediserr.NotFound:
		outcome = rediserr.OK.String()
	case rediserr.ReasonOf(err) == rediserr.ReasonConflict: // an optimistic transaction lost a race, which is normal
		outcome = string(rediserr.ReasonConflict)
	default:
		// Use the code of the reply, or the class: its text may contain arguments.
		code := rediserr.Code(err)
		if code != "" {
			span.SetAttributes(attribute.String("db.response.status_code", code))
		}
		span.SetAttributes(attribute.String("error.type", cmp.Or(code, outcome)))
		span.SetStatus(codes.Error, outcome)
	}
	h.hist.WithLabelValues(op, outcome).Observe(took.Seconds())
	span.End()
	// What Redis did not serve is an outage, which the health monitor logs once.
	served := class == rediserr.OK || class == rediserr.NotFound || class == rediserr.Permanent
	if h.slow >= 0 && took >= h.slow && served && !blocking.MatchString(op) {
		h.warnOfSlow(ctx, op, took)
	}
}

func (h *hook) notifyObservers(err error, class rediserr.Class) {
	for observer := range h.observers.Range {
		if observe, ok := observer.(*Observer); ok {
			(*observe)(err, class)
		}
	}
}

// warnEvery limits the warnings of a client. When Redis stalls, all operations under way are slow.
const warnEvery = time.Minute

// warnOfSlow logs a slow operation, with the number of those that it left out since the last warning.
func (h *hook) warnOfSlow(ctx context.Context, op string, took time.Duration) {
	h.mu.Lock()
	if time.Since(h.warnedAt) < warnEvery {
		h.unlogged++
		h.mu.Unlock()
		return
	}
	unlogged := h.unlogged
	h.warnedAt, h.unlogged = time.Now(), 0
	h.mu.Unlock()
	h.log.WarnContext(ctx, "slow Redis operation", "op", op, "duration", took, "others_since_last_warning", unlogged)
}
