package accounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// A request whose rejection is its own waits for minBackoff, and twice as long after each further one, as in the
	// providers' SDKs.
	minBackoff, maxBackoff = 400 * time.Millisecond, 8 * time.Second
	// mayExpireAfter is the wait from which a denial may be the transport's fault.
	mayExpireAfter = 2 * time.Second
)

// call is one request, over all the times that it is sent.
type call struct {
	description
	transport Transport
	request   *http.Request
	caller    Caller
	registry  *Registry
	wait      wait

	home    *account // that of the description. It has the routes to the credential's other limits.
	account *account // the one that is charged
	limit   string   // the name of its limit
	done    []func() // let the registry forget them

	rejection  *http.Response // the last
	rejections int
}

func newCall(t Transport, request *http.Request, d description, caller Caller, arrived time.Time) *call {
	c := &call{description: d, transport: t, request: request, caller: caller, registry: caller.Accounts()}
	turn := &ticket{priority: caller.Priority(), arrived: arrived, cost: d.cost, wake: make(chan struct{}, 1)}
	c.wait = wait{ticket: turn, caller: caller, giveUp: arrived.Add(t.MaxWait), timeout: timeLeft(request.Context())}
	c.home = c.use(d.key)
	c.account = c.home
	return c
}

func (c *call) use(k key) *account {
	a, done := c.registry.use(k)
	c.done = append(c.done, done)
	return a
}

func (c *call) end() {
	for _, done := range c.done {
		done()
	}
}

// sendUntilAccepted sends the request in its turn, and again after each rejection.
func (c *call) sendUntilAccepted() (*http.Response, error) {
	for {
		g, err := c.awaitTurn()
		if err != nil {
			return c.giveUp(err)
		}
		c.registry.metrics.sent(c.key.host)
		response, err := c.transport.Base.RoundTrip(c.request)
		if err != nil {
			c.learnFromError(g)
			discard(c.rejection)
			return nil, err
		}
		a := readAnswer(response)
		v, after := c.learn(a, g)
		if !a.isRejection {
			return c.result(response)
		}

		discard(c.rejection)
		c.rejection = response
		c.rejections++
		a.retryAfter = cmp.Or(a.retryAfter, v.reset)
		if !c.maySendAgain(a, v) {
			c.noteReset(max(durationOf(after.usedUp(c.cost)), v.reset))
			return response, nil
		}
		c.account.line.noteRejected(c.wait.ticket, !v.isAccountWide)
		c.wait.backOff(c.ownDelay(a, v, &after), a.status)
	}
}

// awaitTurn returns when the request is charged to its account, and ready to be sent.
func (c *call) awaitTurn() (g grant, err error) {
	limit := func() string { return c.home.routes.limitOf(c.request) }
	for err = errRerouted; errors.Is(err, errRerouted); {
		c.route(limit())
		g, err = c.wait.untilGranted(c.request, c.account, func() bool { return limit() != c.limit })
	}
	if err != nil {
		return g, err
	}
	if c.rejection == nil {
		return g, nil
	}
	// Only now, since Base may still have been reading the same reader.
	if err := c.request.Context().Err(); err != nil { // the last heartbeat of the wait may have canceled it
		return g, err
	}
	again, err := rewind(c.request)
	if err == nil {
		c.request = again
	}
	return g, err
}

// route selects the account of a limit.
func (c *call) route(limit string) {
	if limit != c.limit {
		c.limit, c.account = limit, c.use(c.key.of(limit))
	}
}

// giveUp returns the outcome of a request that cannot wait any longer.
func (c *call) giveUp(why error) (*http.Response, error) {
	if usedUp, is := errors.AsType[usedUpError](why); is {
		c.noteReset(time.Until(usedUp.reset))
	}
	if c.rejection != nil {
		if errors.Is(why, context.Canceled) {
			c.caller.NoteCanceled()
		}
		return c.rejection, nil // the provider's own words help more
	}
	closeBody(c.request)
	waited := time.Since(c.wait.ticket.arrived).Round(100 * time.Millisecond)
	cause := c.account.forecast(c.wait.ticket).Cause
	return nil, fmt.Errorf("temporalredis: request not sent after waiting %v for %s (%s): %w", waited, c.account.key, cause, why)
}

func (c *call) noteReset(in time.Duration) {
	if in > 0 {
		c.caller.NoteReset(time.Now().Add(in))
	}
}

// learn corrects the account that an answer is about, and returns its state.
func (c *call) learn(a answer, g grant) (verdict, state) {
	update := correction{
		answer: a, grant: &g, cost: c.cost, earlier: c.rejections, isDenial: isDenial(c.request, a.status), maxWait: c.transport.MaxWait,
	}
	if g.isProbe {
		c.account.probes.noteProbe(c.request, a, g.after.Buckets)
	}
	mayLackHeaders := a.limit == "" && len(a.reported) == 0
	if a.limit != c.limit && !mayLackHeaders {
		c.home.routes.learn(c.request, a.limit)
		if c.limit == "" {
			c.home.correct(correction{answer: answer{status: a.status, arrived: a.arrived}, grant: &g, isOfOtherLimit: true})
		}
		c.route(a.limit)
		update.grant = nil
	}
	update.hasSeveralPaths = c.account.probes.noteAnswer(c.request, a)
	v, after := c.account.correct(update)
	if a.isRejection {
		c.registry.metrics.rejected(c.key.host, a.status, durationOf(after.Clock-after.StalledAt))
	}
	return v, after
}

// learnFromError notes a request that got no response.
func (c *call) learnFromError(g grant) {
	switch ctx := c.request.Context(); {
	case timeLeft(ctx) <= 0:
		c.account.latency.noteCutOff(time.Since(g.at))
	case ctx.Err() == nil: // otherwise the provider may be working on it
		c.learn(answer{arrived: time.Now()}, g)
	}
}

// result returns a response that is no rejection, unless the wait has made it a denial. SDKs take a denial for final,
// and would have retried a rejection with a new token.
func (c *call) result(response *http.Response) (*http.Response, error) {
	mayHaveExpired := c.request.Header.Get("Authorization") != "" && c.wait.lasted > mayExpireAfter && !c.wait.beganDenied
	if !mayHaveExpired || !isDenial(c.request, response.StatusCode) {
		discard(c.rejection)
		if response.StatusCode < http.StatusBadRequest {
			c.caller.NoteReset(time.Time{})
		}
		return response, nil
	}
	discard(response)
	if c.rejection != nil {
		return c.rejection, nil
	}
	return nil, fmt.Errorf("temporalredis: request got a %d after waiting %v for %s; its token or signature has probably expired, so try again",
		response.StatusCode, c.wait.lasted.Round(100*time.Millisecond), c.account.key)
}

// maySendAgain reports whether that is safe after a rejection, and may help.
func (c *call) maySendAgain(a answer, v verdict) bool {
	isSafe := c.isRepeatable || !a.mayHaveBeenExecuted()
	cannotSucceed := a.forbidsRetry || (v.isTooLarge && a.retryAfter == 0 && c.rejections >= 2)
	return isSafe && !cannotSucceed && canRewind(c.request) && a.retryAfter < time.Until(c.wait.giveUp)
}

// ownDelay returns how long a rejected request waits out of line.
func (c *call) ownDelay(a answer, v verdict, after *state) time.Duration {
	if v.isAccountWide {
		return 0
	}
	own := backoff.Jitter(min(minBackoff<<min(c.rejections-1, 8), maxBackoff))
	if pause := durationOf(after.Pause); pause > 0 { // others go first after a pause, since this one may be the cause
		if c.rejections >= maxCountedRejections {
			own = backoff.Jitter(pace.MaxPause) // it could not start the next pause, so it lets another request find out
		}
		return max(a.retryAfter, pause+own)
	}
	if c.rejections == 1 {
		return cmp.Or(a.retryAfter, own)
	}
	return max(a.retryAfter, own)
}
