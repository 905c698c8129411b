package accounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/apirequest"
	"github.com/compozy/temporal-redis/internal/accounts/pace"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// If a rejection does not pause the account, the rejected request backs off alone. It waits for minBackoff at
	// first, and twice as long after each further rejection, as in the providers' SDKs.
	minBackoff, maxBackoff = 400 * time.Millisecond, 8 * time.Second
	// mayExpireAfter is how long a request must have waited before a 401 is blamed on the wait, during which the
	// request's token or signature may have expired.
	mayExpireAfter = 2 * time.Second
)

// call is one request of the user, including all its retries after rejections.
type call struct {
	description
	transport Transport
	request   *http.Request
	caller    Caller
	registry  *Registry
	wait      wait

	// home is the account for the request's host, credential and model, without a quota name. If the API has several
	// quotas, each gets a separate account, and home remembers which URL paths use which quota.
	home *account
	// account is the account that the request is charged to: home, or the account of one quota.
	account *account
	// limit is the name of the quota that the request is charged to, or "" if no quota is known.
	limit string
	// done has a release function for each account that the call has used. The registry does not drop an account until
	// the function has been called.
	done []func()

	rejection  *http.Response // rejection is the last response that has rejected the request, or nil.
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

// sendUntilAccepted waits for the request's turn and sends the request. After each rejection, it waits and sends the
// request again, as long as that is safe and MaxWait allows it.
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

// awaitTurn waits until the account's limits allow the request to be sent. If the request was sent before, awaitTurn
// also rewinds its body.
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
	// The body is rewound only after the wait, because Transport.Base may still have been reading the body when the
	// rejection arrived.
	if err := c.request.Context().Err(); err != nil {
		// The context can end just as the wait does: the deadline passes, or the activity heartbeat that is sent after
		// a wait reveals that the activity is canceled.
		return g, err
	}
	again, err := rewind(c.request)
	if err == nil {
		c.request = again
	}
	return g, err
}

// route switches the call to the account that tracks the quota with the name limit. An empty name selects the account
// without a quota name, which c.home also refers to.
func (c *call) route(limit string) {
	if limit != c.limit {
		c.limit, c.account = limit, c.use(c.key.of(limit))
	}
}

// giveUp returns the result of a request that cannot wait any longer: its last rejection, or an error if the request
// was never sent.
func (c *call) giveUp(why error) (*http.Response, error) {
	if usedUp, is := errors.AsType[usedUpError](why); is {
		c.noteReset(time.Until(usedUp.reset))
	}
	if c.rejection != nil {
		if errors.Is(why, context.Canceled) {
			c.caller.NoteCanceled()
		}
		return c.rejection, nil // The provider's own response helps the user more than an error of the transport.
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

// learn updates the account from a response's status and headers. Some APIs have several groups of limits (quotas), such
// as GitHub's "core" and "search", and each group is a separate account. If the response names an unexpected quota, the
// call first moves to that account. learn returns the cause of the rejection, if any, and the account's new state.
func (c *call) learn(a answer, g grant) (verdict, state) {
	update := correction{
		answer: a, grant: &g, cost: c.cost, earlier: c.rejections, isDenial: apirequest.IsDenial(c.request, a.status), maxWait: c.transport.MaxWait,
	}
	if g.isProbe {
		c.account.probes.noteProbe(c.request, a, g.after.Buckets)
	}
	mayLackHeaders := a.limit == "" && len(a.reported) == 0
	if a.limit != c.limit && !mayLackHeaders {
		c.home.routes.learn(c.request, a.limit)
		if c.limit == "" {
			c.home.correct(correction{status: a.status, arrived: a.arrived, grant: &g, isOfOtherLimit: true})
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

// learnFromError updates the account after a request has got no response, because of a timeout or a network error.
func (c *call) learnFromError(g grant) {
	switch ctx := c.request.Context(); {
	case timeLeft(ctx) <= 0:
		c.account.latency.noteCutOff(time.Since(g.at))
	case ctx.Err() == nil:
		// This is a network error. A canceled request is not counted as failed, because the provider may still be
		// working on it.
		c.learn(answer{arrived: time.Now()}, g)
	}
}

// result returns the outcome of a request whose response is not a rejection. Usually that is the response itself.
//
// The exception is a 401, or AWS's 403, after a long wait, because the request's token may have expired during the
// wait. SDKs do not retry a 401, but they do retry a rejection or an error, with a new token. So result returns the
// request's earlier rejection instead, or an error if there was none.
func (c *call) result(response *http.Response) (*http.Response, error) {
	mayHaveExpired := c.request.Header.Get("Authorization") != "" && c.wait.lasted > mayExpireAfter && !c.wait.beganDenied
	if !mayHaveExpired || !apirequest.IsDenial(c.request, response.StatusCode) {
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

// maySendAgain reports whether a rejected request is safe to send again, and has a chance to succeed within MaxWait.
func (c *call) maySendAgain(a answer, v verdict) bool {
	isSafe := c.isRepeatable || !a.mayHaveBeenExecuted()
	cannotSucceed := a.forbidsRetry || (v.isTooLarge && a.retryAfter == 0 && c.rejections >= 2)
	return isSafe && !cannotSucceed && canRewind(c.request) && a.retryAfter < time.Until(c.wait.giveUp)
}

// ownDelay returns how long a rejected request backs off before it returns to the account's line. The result is 0 if
// the rejection concerns the whole account, because the account's pause then delays all requests.
func (c *call) ownDelay(a answer, v verdict, after *state) time.Duration {
	if v.isAccountWide {
		return 0
	}
	own := backoff.Jitter(min(minBackoff<<min(c.rejections-1, 8), maxBackoff))
	if pause := durationOf(after.Pause); pause > 0 {
		// The account is paused. Other requests go first after the pause, because this request may be one that is
		// always rejected.
		if c.rejections >= maxCountedRejections {
			// This request was rejected so often that its rejections no longer pause the account, so it cannot test
			// whether the provider has recovered. It backs off for longer, and other requests make that test.
			own = backoff.Jitter(pace.MaxPause)
		}
		return max(a.retryAfter, pause+own)
	}
	if c.rejections == 1 {
		return cmp.Or(a.retryAfter, own)
	}
	return max(a.retryAfter, own)
}
