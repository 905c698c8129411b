package accounts

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const (
	// The first request in a line asks again when it expects room, within these bounds. The upper one is how soon it
	// learns of a correction by another process, and has to be well below lineTTL.
	shortestPoll = 5 * time.Millisecond
	longestPoll  = 250 * time.Millisecond
	// reportAfter is the wait after which a request reports why it waits, and how often it checks that.
	reportAfter = time.Second
)

// account lets the requests of one process take turns at one account. It is safe for concurrent use.
type account struct {
	key     key
	replica *replica
	line    line

	// Registry.mu guards these.
	users  int
	usedAt time.Time
}

var (
	errMaxWait     = errors.New("that is Transport.MaxWait; raise it, or lower the Concurrency of the task queue so that fewer requests wait")
	errWorkerStops = errors.New("the worker is stopping")
)

// admit returns when a request may be sent. It fails when the request is canceled, when the worker stops, or at giveUp.
func (a *account) admit(request *http.Request, t *ticket, caller Caller, giveUp time.Time) (grant, error) {
	g, askIn := a.ask(t)
	if askIn == 0 {
		return g, nil
	}

	wait := caller.BeginWait()
	defer wait.End() // after it has left the line, since this may send a heartbeat
	a.line.enter(t)
	defer a.line.leave(t)
	var reported Forecast
	countedAt := time.Now()
	count := func() {
		a.replica.registry.metrics.waited(a.key.host, time.Since(countedAt))
		countedAt = time.Now()
	}
	defer count()

	ask := time.NewTimer(shortestPoll) // soon, since those before it may have left meanwhile
	report := time.Tick(reportAfter)
	limit := time.After(time.Until(giveUp))
	for {
		select {
		case <-ask.C:
		case <-t.wake:
		case <-report:
			count()
			if next := a.forecast(t); next.differsFrom(reported) {
				reported = next
				wait.Report(next)
			}
			continue
		case <-limit:
			return grant{}, a.notSent(t, errMaxWait)
		case <-wait.Stopped():
			return grant{}, a.notSent(t, errWorkerStops)
		case <-request.Context().Done():
			return grant{}, a.notSent(t, request.Context().Err())
		case <-request.Cancel: //nolint:staticcheck // http.Client.Timeout uses only this if the activity's deadline seems earlier
			return grant{}, a.notSent(t, context.DeadlineExceeded)
		}
		if g, askIn = a.ask(t); askIn == 0 {
			return g, nil
		}
		ask.Reset(askIn)
	}
}

// notFirst is the time after which a request asks again if others are before it. It is woken earlier.
const notFirst = time.Hour

// ask returns a grant, or else the time after which to ask again.
func (a *account) ask(t *ticket) (_ grant, askIn time.Duration) {
	h, isFirst := a.line.head(t)
	if !isFirst {
		return grant{}, notFirst
	}
	isGranted, s := a.replica.take(h)
	if isGranted {
		return grant{after: s, cost: t.cost, at: time.Now()}, 0
	}
	seconds, _ := s.delay(h, s.ahead(a.replica.registry.process, h))
	return grant{}, min(max(durationOf(seconds), shortestPoll), longestPoll)
}

// correct learns from a response.
func (a *account) correct(c correction) {
	a.replica.correct(c)
	a.line.wakeFirst()
}

// Forecast is why a request waits, and for how long.
type Forecast struct {
	Account string // its name
	Cause   string // such as "output tokens"
	Until   time.Time
}

// differsFrom reports whether a forecast is worth reporting after an earlier one.
func (f Forecast) differsFrom(earlier Forecast) bool {
	tolerance := max(time.Until(earlier.Until)/2, 3*time.Second)
	return f.Cause != earlier.Cause || f.Until.Sub(earlier.Until).Abs() > tolerance
}

// forecast assumes that the lines of all processes are alike, and advance together.
func (a *account) forecast(t *ticket) Forecast {
	process := a.replica.registry.process
	s := a.replica.current()
	h, _ := a.line.head(t)
	others := s.waiting() - s.Lines[process].Length
	ahead := s.ahead(process, h).plus(a.line.ahead(t, &s), 1+float64(others)/float64(h.Length))
	seconds, cause := s.delay(h, ahead)
	return Forecast{Account: a.key.String(), Cause: cause, Until: time.Now().Add(durationOf(seconds))}
}

// notSent returns the error of a request whose wait has ended for the reason why.
func (a *account) notSent(t *ticket, why error) error {
	waited := time.Since(t.arrived).Round(100 * time.Millisecond)
	return fmt.Errorf("temporalredis: request not sent after waiting %v for %s (%s): %w", waited, a.key, a.forecast(t).Cause, why)
}
