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

// reportAfter is the wait after which a request reports why it waits, and how often it does.
const reportAfter = time.Second

// longBackoff is the time out of line from which a request watches for an operator who resumes its account.
const longBackoff = 5 * time.Second

// wait is the waiting of one request, over all the times that it is sent.
type wait struct {
	ticket  *ticket
	caller  Caller
	giveUp  time.Time
	timeout time.Duration // what the request had left when it arrived

	returnsAt time.Time // to the line, after a rejection of its own
	leftAt    time.Time // the time of that rejection
	status    int       // and its status

	lasted      time.Duration
	beganDenied bool // the account's last response before the first wait was a denial
}

var (
	errMaxWait     = errors.New("that is Transport.MaxWait; raise it, or lower the Concurrency of the task queue so that fewer requests wait")
	errRerouted    = errors.New("another response has shown that the request has another limit")
	errWorkerStops = errors.New("the worker is stopping")
)

// usedUpError ends a wait that would outlast MaxWait.
type usedUpError struct{ reset time.Time }

func (e usedUpError) Error() string {
	return "its limit is used up until " + e.reset.Round(time.Second).UTC().Format(time.RFC3339) +
		", which is beyond Transport.MaxWait; if the API has a limit for each path, keep them apart with Transport.Account"
}

// backOff keeps the request out of line for some time.
func (w *wait) backOff(d time.Duration, status int) {
	w.leftAt, w.status = time.Now(), status
	w.returnsAt = w.leftAt.Add(d)
}

// isResumed reports whether an operator has ended a long wait out of line. The reply to noteRetry shows that.
func (w *wait) isResumed(a *account) bool {
	if time.Until(w.returnsAt) < longBackoff {
		return false
	}
	return a.replica.wasLostSince(w.leftAt)
}

// untilGranted returns when the request may be sent. It fails when the request is canceled, when the worker stops, or
// if the request would still wait at giveUp. It returns errRerouted when isRerouted does.
func (w *wait) untilGranted(request *http.Request, a *account, isRerouted func() bool) (grant, error) {
	if !w.isBackingOff() {
		if g, pollIn, err := w.poll(request, a); pollIn == 0 {
			return g, err
		}
	}
	visible := w.begin(request.Context(), a)
	defer visible.end() // after it has left the line, since this may send a heartbeat
	defer a.line.leave(w.ticket)
	defer a.retries.forget(w.ticket)

	poll := time.NewTimer(0) // those before it may have left meanwhile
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
		case <-request.Cancel: //nolint:staticcheck // http.Client.Timeout uses only this if the activity's deadline seems earlier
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
		a.line.enter(w.ticket) // it may have left, expecting a grant
		poll.Reset(min(pollIn, checkIn))
	}
}

// yield extends the backoff of a retry while other requests are owed a turn.
func (w *wait) yield(a *account) {
	if !w.isBackingOff() && a.line.mustYield(w.ticket) {
		a.line.leave(w.ticket)
		w.returnsAt = time.Now().Add(backoff.Jitter(minBackoff))
	}
}

// checkDeadline moves a request back that is short of time. It returns when to check again.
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

// poll returns a grant or an error, or else the time after which to poll again.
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

// begin makes one wait visible: to the activity, in its trace and in the metrics.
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
	count func() // the time since its last call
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
