package accounts

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// reportAfter is how long a request waits before it first reports why it waits. It is also the interval between further
// reports.
const reportAfter = time.Second

// longBackoff is how much of a backoff has to remain for Admin.Resume to cut the backoff short. Shorter backoffs just
// run out.
const longBackoff = 5 * time.Second

// wait holds what one request needs while it waits to be sent or retried: its position in line, its time limits and its
// current backoff.
type wait struct {
	ticket  *ticket
	caller  Caller
	giveUp  time.Time
	timeout time.Duration // timeout is the time from the request's arrival to its context's deadline.

	returnsAt time.Time // returnsAt is when the request's backoff ends, and it returns to the line.
	leftAt    time.Time // leftAt is the time of the rejection that started the backoff.
	status    int       // status is the HTTP status of the last rejection.

	lasted      time.Duration
	beganDenied bool // When the request first had to wait, the provider was already denying the credential.
}

var (
	errMaxWait     = errors.New("Transport.MaxWait has expired; raise it, or lower the Concurrency of the task queue so that fewer requests wait")
	errRerouted    = errors.New("another response has shown that the request has another limit")
	errWorkerStops = errors.New("the worker is stopping")
)

// usedUpError is the error of a request that does not wait, because its limit is used up until after MaxWait.
type usedUpError struct{ reset time.Time }

func (e usedUpError) Error() string {
	return "its limit is used up until " + e.reset.Round(time.Second).UTC().Format(time.RFC3339) +
		", which is beyond Transport.MaxWait; if the API has a limit for each path, keep them apart with Transport.Account"
}

// backOff keeps the request out of the line for the duration d, after a rejection with this HTTP status.
func (w *wait) backOff(d time.Duration, status int) {
	w.leftAt, w.status = time.Now(), status
	w.returnsAt = w.leftAt.Add(d)
}

// isResumed reports whether the request should end its backoff early, because an operator has called Admin.Resume since
// the rejection. Resume deletes the account's state in Redis. The process notices the deletion in the reply to
// account.noteRetry, which writes to Redis about once a second during a backoff.
func (w *wait) isResumed(a *account) bool {
	if time.Until(w.returnsAt) < longBackoff {
		return false
	}
	return a.replica.wasLostSince(w.leftAt)
}

// untilGranted waits until the request may be sent. It fails if the request is canceled, if the worker stops, or if the
// request would still be waiting at w.giveUp. It returns errRerouted if isRerouted reports that the request uses a
// different quota than was assumed. The caller then has to wait for that quota's account instead.
func (w *wait) untilGranted(request *http.Request, a *account, isRerouted func() bool) (grant, error) {
	if !w.isBackingOff() {
		if g, pollIn, err := w.poll(request, a); pollIn == 0 {
			return g, err
		}
	}
	visible := w.begin(request.Context(), a)
	// visible.end is deferred first, so that it runs after the request has left the line. It may send an activity
	// heartbeat, which must not delay the next request in line.
	defer visible.end()
	defer a.line.leave(w.ticket)
	defer a.retries.forget(w.ticket)

	poll := time.NewTimer(0) // Poll again immediately: the requests ahead may have left the line meanwhile.
	report := time.Tick(reportAfter)
	limit := time.After(time.Until(w.giveUp))
	for {
		select {
		case <-poll.C:
		case <-w.ticket.wake:
		case <-report:
			visible.report(w.forecast(a))
			if w.isBackingOff() {
				a.noteRetry(w.ticket, w.returnsAt)
			}
			if w.isResumed(a) {
				w.returnsAt = time.Now()
			} else if !a.probes.isOpen(request) {
				continue
			}
		case <-limit:
			return grant{}, errMaxWait
		case <-visible.Stopped():
			return grant{}, errWorkerStops
		case <-request.Context().Done():
			return grant{}, request.Context().Err()
		case <-request.Cancel: //nolint:staticcheck // The deprecated channel is needed to notice http.Client.Timeout.
			// http.Client adds its Timeout to the context only if the context has no earlier deadline. But the plugin
			// extends an activity's deadline during a wait. The Timeout can then expire first, and closes only
			// request.Cancel.
			return grant{}, context.DeadlineExceeded
		}
		w.yield(a)
		if remaining := time.Until(w.returnsAt); remaining > 0 {
			poll.Reset(remaining)
			continue
		}
		if isRerouted() {
			return grant{}, errRerouted
		}
		checkIn := w.checkDeadline(request.Context(), a)
		a.line.enter(w.ticket)
		g, pollIn, err := w.poll(request, a)
		if pollIn == 0 {
			return g, err
		}
		a.line.enter(w.ticket) // account.poll may have taken the request out of line, expecting a grant.
		poll.Reset(min(pollIn, checkIn))
	}
}

// yield extends the backoff of a rejected request if other requests have to go first (see line.mustYield).
func (w *wait) yield(a *account) {
	if !w.isBackingOff() && a.line.mustYield(w.ticket) {
		a.line.leave(w.ticket)
		w.returnsAt = time.Now().Add(backoff.Jitter(minBackoff))
	}
}

// checkDeadline moves the request back in line if it is close to its deadline. It returns the time after which the
// deadline has to be checked again.
func (w *wait) checkDeadline(ctx context.Context, a *account) (checkIn time.Duration) {
	if w.ticket.isLate {
		return never
	}
	if spare := timeLeft(ctx) - a.latency.margin(w.timeout); spare > 0 {
		return max(spare, minPollInterval)
	}
	a.line.moveBack(w.ticket)
	return never
}

func (w *wait) isBackingOff() bool { return time.Now().Before(w.returnsAt) }

// poll tries once to get a grant for the request. If the request has to keep waiting, poll returns the time after which
// to poll again. It fails if the request's limit is used up until after MaxWait.
func (w *wait) poll(request *http.Request, a *account) (_ grant, pollIn time.Duration, _ error) {
	g, pollIn := a.poll(w.ticket)
	if pollIn == 0 {
		return g, 0, nil
	}
	s := a.replica.current()
	if s.hasBucket(bucket.mayBeOfOnePath) && a.probes.try(request) {
		return grant{after: s, at: time.Now(), isProbe: true}, 0, nil
	}
	if usedUp := durationOf(s.usedUp(w.ticket.cost)); usedUp > max(time.Until(w.giveUp), 0) {
		return grant{}, 0, usedUpError{time.Now().Add(usedUp)}
	}
	return grant{}, pollIn, nil
}

func (w *wait) forecast(a *account) Forecast {
	f := a.forecast(w.ticket)
	if s := a.replica.current(); w.isBackingOff() && s.Pause == 0 && s.Code == "" {
		f.Cause, f.Until = fmt.Sprint("retrying after a ", w.status), w.returnsAt
	}
	return f
}

// begin starts to report the request's wait in the activity's status, in a trace span and in the metrics. The caller
// has to call end on the result.
func (w *wait) begin(ctx context.Context, a *account) *visibleWait {
	if w.lasted == 0 {
		w.beganDenied = a.replica.current().IsDenied
	}
	registry := a.replica.registry
	_, span := registry.tracer.Start(ctx, telemetry.SpanProviderWait, trace.WithAttributes(telemetry.AttrProviderAccount.String(a.key.String())))
	countedAt := time.Now()
	count := func() {
		passed := time.Since(countedAt)
		countedAt = countedAt.Add(passed)
		w.lasted += passed
		registry.metrics.waited(a.key.host, passed)
	}
	return &visibleWait{Wait: w.caller.BeginWait(), span: span, count: count}
}

type visibleWait struct {
	Wait
	span  trace.Span
	count func() // count adds the time since its last call to the metric of waiting time, and to wait.lasted.
}

func (v *visibleWait) report(f Forecast) {
	v.count()
	v.span.SetAttributes(telemetry.AttrProviderCause.String(f.Cause))
	v.Report(f)
}

func (v *visibleWait) end() {
	v.count()
	v.span.End()
	v.End()
}
