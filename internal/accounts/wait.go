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

// longBackoff is the shortest remaining backoff that ends early when an operator resumes the account.
const longBackoff = 5 * time.Second

// wait tracks the waiting of one request, both before it is first sent and between its retries.
type wait struct {
	ticket  *ticket
	caller  Caller
	giveUp  time.Time
	timeout time.Duration // timeout is the time that the request had until its deadline when it arrived.

	returnsAt time.Time // returnsAt is when the request's backoff ends, and it returns to the line.
	leftAt    time.Time // leftAt is the time of the rejection that started the backoff.
	status    int       // status is the HTTP status of the last rejection.

	lasted      time.Duration
	beganDenied bool // When the request first had to wait, the provider was already denying the credential.
}

var (
	errMaxWait     = errors.New("that is Transport.MaxWait; raise it, or lower the Concurrency of the task queue so that fewer requests wait")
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

// isResumed reports whether an operator has resumed the account during the request's long backoff. A request that backs
// off does not poll, so the process learns of that from Redis' reply to account.noteRetry.
func (w *wait) isResumed(a *account) bool {
	if time.Until(w.returnsAt) < longBackoff {
		return false
	}
	return a.replica.wasLostSince(w.leftAt)
}

// untilGranted waits until the request may be sent. It fails if the request is canceled, if the worker stops, or if the
// request would still be waiting at w.giveUp. It returns errRerouted if isRerouted reports that the request now belongs
// to the account of another quota.
func (w *wait) untilGranted(request *http.Request, a *account, isRerouted func() bool) (grant, error) {
	if !w.isBackingOff() {
		if g, pollIn, err := w.poll(request, a); pollIn == 0 {
			return g, err
		}
	}
	visible := w.begin(request.Context(), a)
	// This deferred call runs after the request has left the line. It may send a heartbeat, which must not delay the
	// next request.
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
		case <-request.Cancel: //nolint:staticcheck // http.Client.Timeout signals only here if the activity's deadline seems earlier.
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

// begin makes a wait visible in the activity's status, in its trace and in the metrics. The caller has to call end on
// the result.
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
	count func() // count adds the time since its last call to the metric and to wait.lasted.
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
