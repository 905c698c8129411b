// Package mockprovider is a model provider on loopback, for the benchmarks and examples. It has a token bucket
// that holds one minute's budget, responds with 429 and Retry-After when a call does not fit, and records all calls.
package mockprovider

import (
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"time"
)

// minRetryAfter is long enough to tell the calls that ignore it from those that were in flight.
const minRetryAfter = 5 * time.Second

// Provider is a running provider. It is safe for concurrent use.
type Provider struct {
	server   *httptest.Server
	capacity float64 // in tokens, and the refill of a minute
	perToken time.Duration

	mu         sync.Mutex
	level      float64
	refilledAt time.Time
	offered    float64 // all refills since the first call
	spilled    float64 // the part of them that a full bucket lost
	inFlight   int
	rejectNext bool
	calls      []Call
}

// Call is a request as the provider saw it.
type Call struct {
	At         time.Time
	Prompt     string
	Tokens     int
	InFlight   int           // accepted calls without a response at that time, including this one
	RetryAfter time.Duration // 0 if it was accepted
}

// Start starts a provider with a full bucket. An accepted call takes perToken for each of its tokens.
func Start(tokensPerMinute int, perToken time.Duration) *Provider {
	p := &Provider{capacity: float64(tokensPerMinute), level: float64(tokensPerMinute), perToken: perToken}
	p.server = httptest.NewServer(http.HandlerFunc(p.serve))
	return p
}

// Client returns a client of the provider.
func (p *Provider) Client() Client { return Client{url: p.server.URL, http: p.server.Client()} }

// Close waits for the calls in flight, and stops the provider.
func (p *Provider) Close() { p.server.Close() }

// RejectNext makes the next call get a 429, as if another program had used the budget.
func (p *Provider) RejectNext() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rejectNext = true
}

// Calls returns the calls so far, in order.
func (p *Provider) Calls() Calls {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.calls)
}

// BudgetUse returns the share of the budget since the first call that was not lost to a full bucket. The tokens
// with which the bucket starts do not count, so it is 1 at most.
func (p *Provider) BudgetUse() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refill(time.Now())
	if p.offered == 0 {
		return 0
	}
	return 1 - p.spilled/p.offered
}

func (p *Provider) serve(w http.ResponseWriter, r *http.Request) {
	tokens, err := strconv.Atoi(r.URL.Query().Get("tokens"))
	if err != nil || tokens < 1 || float64(tokens) > p.capacity {
		http.Error(w, "tokens must be a number from 1 to the budget of a minute", http.StatusBadRequest)
		return
	}
	if retryAfter := p.admit(r.URL.Query().Get("prompt"), tokens); retryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(retryAfter.Seconds())))
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	select {
	case <-time.After(time.Duration(tokens) * p.perToken):
	case <-r.Context().Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inFlight--
}

// admit records a call, and charges it unless it returns a Retry-After.
func (p *Provider) admit(prompt string, tokens int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	call := Call{At: time.Now(), Prompt: prompt, Tokens: tokens}
	p.refill(call.At)
	if missing := float64(tokens) - p.level; missing > 0 || p.rejectNext {
		untilItFits := time.Duration(math.Ceil(60*missing/p.capacity)) * time.Second
		call.RetryAfter = max(untilItFits, minRetryAfter)
		p.rejectNext = false
	} else {
		p.level -= float64(tokens)
		p.inFlight++
	}
	call.InFlight = p.inFlight
	p.calls = append(p.calls, call)
	return call.RetryAfter
}

func (p *Provider) refill(now time.Time) {
	if len(p.calls) > 0 {
		tokens := p.capacity * now.Sub(p.refilledAt).Minutes()
		p.offered += tokens
		p.spilled += max(p.level+tokens-p.capacity, 0)
		p.level = min(p.level+tokens, p.capacity)
	}
	p.refilledAt = now
}

// Calls are calls in the order of their arrival.
type Calls []Call

// Rejected returns the number of calls that got a 429.
func (calls Calls) Rejected() (n int) {
	for _, call := range calls {
		if call.RetryAfter > 0 {
			n++
		}
	}
	return n
}

// DuringRetryAfter returns how many calls arrived while an earlier call's Retry-After lasted, and the longest time
// from a 429 to such a call.
func (calls Calls) DuringRetryAfter() (n int, latest time.Duration) {
	for i, call := range calls {
		first := slices.IndexFunc(calls[:i], func(earlier Call) bool { return call.At.Sub(earlier.At) < earlier.RetryAfter })
		if first >= 0 {
			n++
			latest = max(latest, call.At.Sub(calls[first].At))
		}
	}
	return n, latest
}
