// Package mockprovider is one account at a model provider, for tests, benchmarks and examples. It limits calls as the
// documentation of Anthropic, OpenAI or Azure OpenAI describes, and records them.
//
// Where that documentation is silent, the mock guesses: a token bucket holds a whole minute's allowance, Anthropic's
// output bucket may fall below zero, and OpenAI refunds nothing. It has no ramp limits, daily caps or errors within a
// stream.
package mockprovider

import (
	"cmp"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"time"
)

// Rules selects which provider's method of counting requests and tokens the mock follows.
type Rules int

const (
	// Plain counts Request.Tokens, and reports no limits. Its Retry-After is at least 5 s.
	Plain Rules = iota
	// Anthropic counts input without cache reads when a call arrives, and output while it is produced.
	Anthropic
	// OpenAI counts the larger of the prompt and max_tokens. A rejected call counts as a request.
	OpenAI
	// Azure counts the prompt plus max_tokens, and its counters start again after each window.
	Azure
)

// minRetryAfter is the shortest Retry-After under the Plain rules and after RejectNext. It is long enough for a test to
// distinguish calls that ignore the header from calls that were already in flight.
const minRetryAfter = 5 * time.Second

// Account configures the rate limits and the behavior of a Provider.
type Account struct {
	Rules Rules
	// The limits per minute; 0 means no limit. Under Anthropic's rules, Tokens counts only input. Output applies only
	// under Anthropic's rules.
	Requests, Tokens, Output int
	// RequestWindow is the period over which Requests is enforced. Defaults to a minute.
	RequestWindow time.Duration
	// PerToken is how long a call takes for each token of Request.Output. The Plain rules use Request.Tokens instead.
	PerToken time.Duration
	// IsSilent leaves out the rate-limit headers and Retry-After.
	IsSilent bool
	// IsEarly makes the rate-limit headers report the limits as they were when the request arrived, and not as they are
	// when the response is sent.
	IsEarly bool
}

// Provider is an http.RoundTripper, and may also be a server. It is safe for concurrent use.
type Provider struct {
	account Account
	server  *httptest.Server // nil unless Serve created the provider

	mu                       sync.Mutex
	requests, tokens, output bucket
	inFlight                 int
	rejectNextFor            time.Duration // the shortest Retry-After of the next call; 0 if that call may pass
	troubleStatus            int
	troubleEnds              time.Time
	calls                    []Call
}

// New returns a provider with full buckets. It uses no network, so it works in a bubble of testing/synctest.
func New(a Account) *Provider {
	isFixed := a.Rules == Azure
	return &Provider{
		account:  a,
		requests: newBucket(a.Requests, cmp.Or(a.RequestWindow, time.Minute), isFixed),
		tokens:   newBucket(a.Tokens, time.Minute, isFixed),
		output:   newBucket(a.Output, time.Minute, false),
	}
}

// Serve is New with a server on loopback. Close it after use.
func Serve(a Account) *Provider {
	p := New(a)
	p.server = httptest.NewServer(endpoint{p})
	return p
}

// Start calls Serve with an account that follows the Plain rules.
func Start(tokensPerMinute int, perToken time.Duration) *Provider {
	return Serve(Account{Tokens: tokensPerMinute, PerToken: perToken})
}

// Close waits for the calls in flight, and stops the server.
func (p *Provider) Close() { p.server.Close() }

// RoundTrip responds without a network.
func (p *Provider) RoundTrip(r *http.Request) (*http.Response, error) { return endpoint{p}.respond(r) }

// Client returns a client of the provider.
func (p *Provider) Client() Client {
	if p.server == nil {
		return Client{URL: "https://provider.test", HTTP: &http.Client{Transport: p}}
	}
	return Client{URL: p.server.URL, HTTP: p.server.Client()}
}

// RejectNext makes the next call get a 429 for 5 s or more, as if another program had used the budget.
func (p *Provider) RejectNext() { p.RejectNextFor(minRetryAfter) }

// RejectNextFor is RejectNext with a longer Retry-After, in whole seconds.
func (p *Provider) RejectNextFor(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rejectNextFor = d
}

// RejectAll makes the provider reject all calls for the duration d, with the given HTTP status and no Retry-After. This
// simulates an overload or a spend cap.
func (p *Provider) RejectAll(status int, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.troubleStatus, p.troubleEnds = status, time.Now().Add(d)
}

// Calls returns the calls so far, in order.
func (p *Provider) Calls() Calls {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.calls)
}

// BudgetUse returns the utilization of the most heavily used limit since the first call, from 0 to 1. Utilization is
// the fraction of a bucket's refills that did not overflow. The bucket's initial content does not count.
func (p *Provider) BudgetUse() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.calls) == 0 {
		return 0
	}
	return max(p.requests.use(), p.tokens.use(), p.output.use())
}

// cost returns the tokens that a call is charged when it arrives.
func (p *Provider) cost(r Request) float64 {
	switch p.account.Rules {
	case OpenAI:
		return float64(max(r.Tokens+r.Cached, r.MaxOutput))
	case Azure:
		return float64(r.Tokens + r.Cached + r.MaxOutput)
	default:
		return float64(r.Tokens)
	}
}

// admit decides whether to accept a call, and records the call. If the status is 200, it charges the call to the
// buckets. A retryAfter of 0 means that the response gets no Retry-After header.
func (p *Provider) admit(r Request) (status int, retryAfter time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rejectNextFor > 0 && p.account.Rules != Plain { // empty the bucket, so that the rejection's headers show a cause
		p.tokens.refill()
		p.tokens.level = 0
	}
	wait := max(p.requests.until(1), p.tokens.until(p.cost(r)), p.output.until(1))
	if p.rejectNextFor > 0 || (wait > 0 && p.account.Rules == Plain) {
		wait = max((wait + time.Second - 1).Truncate(time.Second), minRetryAfter, p.rejectNextFor)
		p.rejectNextFor = 0
	}

	switch trouble := time.Until(p.troubleEnds); {
	case trouble > 0:
		status, wait = p.troubleStatus, trouble
	case wait > 0:
		status, retryAfter = http.StatusTooManyRequests, wait
		if p.account.Rules == OpenAI && p.requests.level >= 1 {
			p.requests.level--
		}
	default:
		status = http.StatusOK
		p.requests.level--
		p.tokens.level -= p.cost(r)
		p.inFlight++
	}
	p.calls = append(p.calls, Call{At: time.Now(), Prompt: r.Prompt, Tokens: r.Tokens, InFlight: p.inFlight, RetryAfter: wait})
	return status, retryAfter
}

// produce charges generated tokens to the output bucket. The bucket may fall below zero, because a call that has
// started is never cut off.
func (p *Provider) produce(tokens int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.output.refill()
	p.output.level -= float64(tokens)
}

// finish ends an accepted call.
func (p *Provider) finish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inFlight--
}

// limitHeaders returns the rate-limit headers of this moment.
func (p *Provider) limitHeaders() http.Header {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := http.Header{}
	whole := func(n float64) string { return strconv.Itoa(int(max(n, 0))) }
	switch {
	case p.account.IsSilent, p.account.Rules == Plain:
	case p.account.Rules == Anthropic:
		for name, b := range map[string]*bucket{"requests": &p.requests, "input-tokens": &p.tokens, "output-tokens": &p.output} {
			full := time.Now().Add(b.until(b.size))
			remaining := b.level
			if name != "requests" {
				remaining = 1000 * math.Round(remaining/1000)
			}
			h.Set("anthropic-ratelimit-"+name+"-limit", whole(b.perMinute))
			h.Set("anthropic-ratelimit-"+name+"-remaining", whole(remaining))
			h.Set("anthropic-ratelimit-"+name+"-reset", full.UTC().Format(time.RFC3339))
		}
	default:
		for name, b := range map[string]*bucket{"requests": &p.requests, "tokens": &p.tokens} {
			h.Set("x-ratelimit-reset-"+name, b.until(b.size).Round(time.Millisecond).String())
			h.Set("x-ratelimit-limit-"+name, whole(b.perMinute))
			h.Set("x-ratelimit-remaining-"+name, whole(b.level))
		}
	}
	return h
}
