package limitheader

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// services has a row for each way to report limits. The headers follow the services' documentation and public
// recordings. Each response arrives at noon on December 1, 2026, which is the Unix time 1796126400.
var services = map[string]struct {
	headers    string
	limits     []ReportedLimit
	quota      string
	retryAfter time.Duration
}{
	"Anthropic": {
		headers: `
			anthropic-ratelimit-input-tokens-limit: 30000
			anthropic-ratelimit-input-tokens-remaining: 29000
			anthropic-ratelimit-input-tokens-reset: 2026-12-01T12:00:02Z
			anthropic-ratelimit-output-tokens-remaining: 0
			anthropic-ratelimit-tokens-remaining: 29000
			retry-after: 26`,
		limits: []ReportedLimit{
			{Name: "input tokens", Unit: Input, NamesUnit: true, Limit: 30000, Remaining: 29000, Reset: Countdown{2, Instant}},
			{Name: "output tokens", Unit: Output, NamesUnit: true},
			{Name: "tokens", Unit: Input, NamesUnit: true, Remaining: 29000},
		},
		retryAfter: 26 * time.Second,
	},
	"OpenAI": {
		headers: `
			x-ratelimit-limit-tokens: 200000
			x-ratelimit-remaining-tokens: 199990
			x-ratelimit-reset-tokens: 3ms
			x-ratelimit-remaining-project-requests: 9999
			x-ratelimit-remaining-input-images: 0`,
		limits: []ReportedLimit{
			{Name: "project requests", NamesUnit: true, Remaining: 9999},
			{Name: "tokens", Unit: InputAndOutput, NamesUnit: true, Limit: 200000, Remaining: 199990, Reset: Countdown{0.003, Duration}},
		},
	},
	"Azure OpenAI": {
		headers: `
			x-ratelimit-limit-requests: 120
			x-ratelimit-remaining-requests: 119
			x-ratelimit-reset-requests: 500
			x-ratelimit-renewalperiod-requests: 60
			x-ratelimit-limit-tokens: -1
			x-ratelimit-remaining-tokens: -1`,
		limits: []ReportedLimit{{Name: "requests", NamesUnit: true, Limit: 120, Remaining: 119, WindowSeconds: 60, Reset: Countdown{0.5, Duration}}},
	},
	"Together": {
		headers: `
			x-ratelimit: false
			x-ratelimit-limit: 100
			x-ratelimit-remaining: 195
			x-ratelimit-reset: 1
			x-tokenlimit-limit: 6000
			x-tokenlimit-remaining: 5000`,
		limits: []ReportedLimit{
			{Name: "requests", Limit: 100, Remaining: 195, WindowSeconds: 1, Reset: Countdown{1, BareNumber}},
			{Name: "tokens", Unit: InputAndOutput, NamesUnit: true, Limit: 6000, Remaining: 5000, WindowSeconds: 1},
		},
	},
	"Mistral": {
		headers: `
			x-ratelimit-limit-req-10-second: 60
			x-ratelimit-remaining-req-10-second: 16
			x-ratelimitbysize-remaining-minute: 499850
			x-ratelimit-tokens-query-cost: 29`,
		limits: []ReportedLimit{
			{Name: "tokens per minute", Unit: InputAndOutput, NamesUnit: true, Remaining: 499850, WindowSeconds: 60},
			{Name: "requests per 10 s", NamesUnit: true, Limit: 60, Remaining: 16, WindowSeconds: 10},
		},
	},
	"Fireworks": {
		headers: `
			x-ratelimit-remaining-tokens-cache-adjusted-prompt: 100
			x-ratelimit-remaining-tokens-generated: 7
			x-ratelimit-over-limit: no`,
		limits: []ReportedLimit{
			{Name: "tokens cache adjusted prompt", Unit: Input, NamesUnit: true, Remaining: 100},
			{Name: "tokens generated", Unit: Output, NamesUnit: true, Remaining: 7},
		},
	},
	"LiteLLM": {
		headers: `
			x-ratelimit-api_key-limit-max_parallel_requests: 3
			x-ratelimit-api_key-remaining-max_parallel_requests: 2
			x-ratelimit-api_key-remaining-requests: 59`,
		limits: []ReportedLimit{{Name: "api key requests", NamesUnit: true, Remaining: 59}},
	},
	"GitHub": {
		headers: `
			x-ratelimit-limit: 60
			x-ratelimit-remaining: 0
			x-ratelimit-used: 60
			x-ratelimit-reset: 1796128200
			x-ratelimit-resource: core`,
		limits: []ReportedLimit{{Name: "requests", Limit: 60, Reset: Countdown{1800, Instant}}},
		quota:  "core",
	},
	"Stripe": {headers: `Stripe-Rate-Limited-Reason: global-rate`},
	"Shopify": {
		headers: `
			X-Shopify-Shop-Api-Call-Limit: 39/40
			Retry-After: 2.0`,
		limits:     []ReportedLimit{{Name: "requests", Limit: 40, Remaining: 1}},
		retryAfter: 2 * time.Second,
	},
	"HubSpot": {
		headers: `
			X-HubSpot-RateLimit-Max: 100
			X-HubSpot-RateLimit-Remaining: 99
			X-HubSpot-RateLimit-Interval-Milliseconds: 10000
			X-HubSpot-RateLimit-Daily: 259200
			X-HubSpot-RateLimit-Daily-Remaining: 1000`,
		limits: []ReportedLimit{
			{Name: "requests", Limit: 100, Remaining: 99, WindowSeconds: 10},
			{Name: "requests per day", Limit: 259200, Remaining: 1000, WindowSeconds: day},
		},
	},
	"Discord": {
		headers: `
			X-RateLimit-Limit: 10
			X-RateLimit-Remaining: 0
			X-RateLimit-Reset: 1470173023.123
			X-RateLimit-Reset-After: 64.57
			X-RateLimit-Bucket: abcd`,
		limits: []ReportedLimit{{Name: "requests", Limit: 10, Reset: Countdown{64.57, BareNumber}}},
		quota:  "abcd",
	},
	"Zendesk": {
		headers: `
			x-rate-limit: 700
			x-rate-limit-remaining: 699
			ratelimit-reset: 41`,
		limits: []ReportedLimit{{Name: "requests", Limit: 700, Remaining: 699, Reset: Countdown{41, BareNumber}}},
	},
	"IETF, draft 03": {
		headers: `
			RateLimit-Limit: 10, 10;w=1, 5000;w=3600
			RateLimit-Remaining: 4`,
		limits: []ReportedLimit{{Name: "requests", Limit: 10, Remaining: 4, WindowSeconds: 1}},
	},
	"IETF, draft 07": {
		headers: `
			RateLimit: limit=100, remaining=50, reset=5
			RateLimit-Policy: 100;w=10`,
		limits: []ReportedLimit{{Name: "requests", Limit: 100, Remaining: 50, WindowSeconds: 10, Reset: Countdown{5, BareNumber}}},
	},
	"IETF, draft 11": {
		headers: `
			RateLimit: "day"; r=50; t=30, "a,b";r=5, "bytes";r=0
			RateLimit-Policy: "day";q=100;w=86400, "a,b";q=9;w=3, "bytes";q=9;qu="content-bytes"`,
		limits: []ReportedLimit{
			{Name: "requests", Policy: "day", Limit: 100, Remaining: 50, WindowSeconds: day, Reset: Countdown{30, BareNumber}},
			{Name: "requests", Policy: "a,b", Limit: 9, Remaining: 5, WindowSeconds: 3},
		},
		quota: "a,b_day",
	},
	"IETF, draft 12": {
		headers: `
			RateLimit: default;a=50;w=30
			RateLimit-Policy: default;q=100;w=60`,
		limits: []ReportedLimit{{Name: "requests", Limit: 100, Remaining: 50, WindowSeconds: 60, Reset: Countdown{30, BareNumber}}},
	},
	"a limit on points":              {headers: `X-RateLimit-Complexity-Remaining: 0`},
	"a limit on concurrent requests": {headers: `X-RateLimit-Remaining-Concurrent-Requests: 0`},
}

func TestHeaders_of_services_are_read_by_general_rules(t *testing.T) {
	t.Parallel()
	for name, want := range services {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := Parse(headerOf(want.headers), noon)
			limits, quota := h.Limits()
			if !slices.Equal(limits, want.limits) {
				t.Errorf("\ngot  %+v\nwant %+v", limits, want.limits)
			}
			if quota != want.quota {
				t.Errorf("got the quota %q; want %q", quota, want.quota)
			}
			if got := h.RetryAfter(); got != want.retryAfter {
				t.Errorf("got a Retry-After of %v; want %v", got, want.retryAfter)
			}
		})
	}
}

func headerOf(lines string) http.Header {
	h := http.Header{}
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		h.Add(name, value)
	}
	return h
}
