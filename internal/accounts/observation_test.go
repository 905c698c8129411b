package accounts

import (
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

var noon = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

// spelledOut expands lines such as "x-{limit,remaining}-tokens: 500, 499" into one header for each alternative.
func spelledOut(lines ...string) (headers []string) {
	for _, line := range lines {
		name, values, _ := strings.Cut(line, ": ")
		before, rest, hasFields := strings.Cut(name, "{")
		if !hasFields {
			headers = append(headers, line)
			continue
		}
		fields, after, _ := strings.Cut(rest, "}")
		for i, field := range strings.Split(fields, ",") {
			headers = append(headers, before+field+after+": "+strings.Split(values, ", ")[i])
		}
	}
	return headers
}

// learned returns a text that describes what a new account learns from one response: its buckets, and any other
// findings.
func learned(r reply) string {
	response := r.response()
	defer response.Body.Close()
	response.Header.Set("Date", noon.Format(http.TimeFormat))
	a, s := readAnswer(response), state{}
	correction{answer: a, cost: cost{requests: 1}, maxWait: defaultMaxWait}.apply(&s)

	var parts []string
	for _, name := range slices.Sorted(maps.Keys(s.Buckets)) {
		b := s.Buckets[name]
		how := fmt.Sprintf("%.4g/s", b.Rate)
		if b.Kind == window {
			how = fmt.Sprintf("reset in %.0f s", b.ResetAt)
		}
		parts = append(parts, fmt.Sprintf("%.0f of %.0f %s, %s", b.Left, b.Size, name, how))
	}
	if a.limit != "" {
		parts = append(parts, "limit "+a.limit)
	}
	if a.isRejection {
		parts = append(parts, fmt.Sprint("rejected for ", a.retryAfter))
	}
	return strings.Join(parts, "; ")
}

// The responses in this test follow the services' documentation and public recordings.
func TestFirst_response_of_a_service_gives_its_buckets_their_kind_size_and_rate(t *testing.T) {
	t.Parallel()
	in := func(seconds int64) string { return fmt.Sprint(noon.Unix() + seconds) }
	for service, c := range map[string]struct {
		status  int
		headers []string
		want    string
	}{
		"Anthropic": {200, []string{
			"anthropic-ratelimit-requests-{limit,remaining,reset}: 60, 59, 2026-12-01T12:00:01Z", "retry-after: 26",
			"anthropic-ratelimit-input-tokens-{limit,remaining,reset}: 30000, 29000, 2026-12-01T12:00:02Z",
			"anthropic-ratelimit-output-tokens-{limit,remaining,reset}: 6000, 0, 2026-12-01T12:01:03Z",
		}, "29000 of 30000 input tokens, 500/s; 0 of 6000 output tokens, 100/s; 59 of 60 requests, 1/s"},
		"OpenAI": {200, []string{
			"x-ratelimit-{limit,remaining,reset}-requests: 500, 499, 120ms", "x-ratelimit-{limit,remaining,reset}-tokens: 200000, 199990, 3ms",
		}, "499 of 500 requests, 8.333/s; 199990 of 200000 tokens, 3333/s"},
		"OpenAI, further buckets": {200, []string{
			"x-ratelimit-{limit,remaining,reset}-project-requests: 10000, 9999, 6ms", "x-ratelimit-{limit,remaining,reset}-input-images: 250, 0, 1m0s",
		}, "9999 of 10000 project requests, 166.7/s"},
		"Azure OpenAI": {200, []string{
			"x-ratelimit-{limit,remaining,reset,renewalperiod}-requests: 120, 119, 500, 60",
			"x-ratelimit-{limit,remaining,reset,renewalperiod}-tokens: 120000, 119986, 7, 60",
		}, "119 of 120 requests, 2/s; 119986 of 120000 tokens, 2000/s"},
		"Azure OpenAI, only remainders": {200, []string{"x-ratelimit-remaining-requests: 119", "x-ratelimit-{limit,remaining}-tokens: -1, -1"},
			"119 of 120 requests, 2/s"},
		"Azure OpenAI, seconds": {429, []string{"x-ratelimit-{limit,remaining}-tokens: 6000, 0", "x-rate-limit-reset-tokens: 55", "Retry-After: 86400"},
			"0 of 5500 tokens, 100/s; rejected for 24h0m0s"},
		"Groq": {200, []string{
			"x-ratelimit-{limit,remaining,reset}-requests: 14400, 14300, 10m0s", "x-ratelimit-{limit,remaining,reset}-tokens: 6000, 5987, 130ms",
		}, "14300 of 14400 requests, 0.1667/s; 5987 of 6000 tokens, 100/s"},
		"Together": {200, []string{
			"x-ratelimit-{limit,remaining,reset}: 100, 195, 1", "x-ratelimit: false", "retry-after: 1",
			"x-ratelimit-{limit,remaining}-tokens: 33333.333333333336, 33241.333333333336",
		}, "195 of 195 requests, reset in 1 s; 33241 of 33333 tokens, 3.333e+04/s"},
		"Together, as documented": {200, []string{"x-tokenlimit-{limit,remaining}: 6000, 5000"}, "5000 of 6000 tokens, 100/s"},
		"Mistral": {200, []string{
			"x-ratelimit-{limit,remaining}-tokens-minute: 2000000, 1980557", "x-ratelimit-{limit,remaining}-req-10-second: 60, 16",
			"x-ratelimit-{limit,remaining}-tokens-month: 2592000, 5000", "x-ratelimit-tokens-query-cost: 29",
		}, "16 of 60 requests per 10 s, 6/s; 1980557 of 2000000 tokens per minute, 3.333e+04/s; 5000 of 2592000 tokens per month, 1/s"},
		"Mistral, early 2025": {200, []string{
			"ratelimitbysize-{limit,remaining,reset}: 500000, 499850, 1", "x-ratelimitbysize-{limit,remaining}-minute: 500000, 499850",
		}, "499850 of 500000 tokens, 8333/s; 499850 of 500000 tokens per minute, 8333/s"},
		"Cerebras": {200, []string{
			"x-ratelimit-{limit,remaining}-requests-day: 14400, 14000", "x-ratelimit-{limit,remaining,reset}-tokens-minute: 500000, 418017, 37.26258873939514",
		}, "14000 of 14400 requests per day, 0.1667/s; 418017 of 500000 tokens per minute, reset in 37 s"},
		"Fireworks": {200, []string{
			"x-ratelimit-{limit,remaining}-tokens-generated: 36000, 0", "x-ratelimit-over-limit: no",
			"x-ratelimit-{limit,remaining}-tokens-cache-adjusted-prompt: 60000, 100",
		}, "100 of 60000 tokens cache adjusted prompt, 1000/s; 0 of 36000 tokens generated, 600/s"},
		"Gemini and Stripe": {429, []string{"Stripe-Rate-Limited-Reason: global-rate"}, "rejected for 0s"},
		"OpenRouter": {429, []string{"X-RateLimit-{Limit,Remaining,Reset}: 50, 0, " + in(7200) + "000"},
			"0 of 50 requests, reset in 7200 s; rejected for 0s"},
		"GitHub": {403, []string{"x-ratelimit-{limit,remaining,used,reset,resource}: 60, 0, 60, " + in(1800) + ", core"},
			"0 of 60 requests, reset in 1800 s; limit core; rejected for 0s"},
		"GitLab": {200, []string{"RateLimit-{Limit,Remaining,Observed,Reset,Name}: 60, 33, 27, " + in(40) + ", throttle_api", "RateLimit-ResetTime: soon"},
			"33 of 60 requests, reset in 40 s; limit throttle_api"},
		"Slack":   {429, []string{"Retry-After: 30"}, "rejected for 30s"},
		"Shopify": {429, []string{"X-Shopify-Shop-Api-Call-Limit: 39/40", "Retry-After: 2.0"}, "1 of 40 requests, 0.6667/s; rejected for 2s"},
		"HubSpot": {200, []string{
			"X-HubSpot-RateLimit-{Max,Remaining,Interval-Milliseconds}: 100, 99, 10000", "X-HubSpot-RateLimit-{Daily,Daily-Remaining}: 259200, 1000",
		}, "99 of 100 requests, 10/s; 1000 of 259200 requests per day, 3/s"},
		"Discord": {429, []string{"X-RateLimit-{Limit,Remaining,Reset,Reset-After,Bucket,Scope}: 10, 0, 1470173023.123, 64.57, abcd, user", "Retry-After: 65"},
			"0 of 10 requests, reset in 65 s; limit abcd; rejected for 1m5s"},
		"Atlassian": {429, []string{"X-RateLimit-{Limit,Remaining,Reset}: 350, 0, 2026-12-01T12:01Z", "RateLimit-Reason: jira-burst-based"},
			"0 of 350 requests, reset in 60 s; rejected for 0s"},
		"Atlassian, a quota":      {200, []string{`RateLimit: "global-app-quota";r=11000;t=600`}, "11000 of 11001 requests, reset in 600 s; limit global-app-quota"},
		"Atlassian, much is left": {200, []string{`RateLimit: "global-app-quota";t=600`, `Beta-RateLimit: "other";r=0;t=600`}, ""},
		"Zendesk": {200, []string{"x-rate-limit: 700", "x-rate-limit-remaining: 699", "ratelimit-{limit,remaining,reset}: 700, 699, 41"},
			"699 of 700 requests, reset in 41 s"},
		"Cloudflare":     {200, []string{`Ratelimit: "default";r=1199;t=1`, `Ratelimit-Policy: "default";q=1200;w=300`}, "1199 of 1200 requests, reset in 1 s"},
		"IETF, draft 03": {200, []string{"RateLimit-Limit: 10, 10;w=1, 5000;w=3600", "RateLimit-Remaining: 4"}, "4 of 10 requests, 10/s"},
		"IETF, draft 06": {200, []string{"RateLimit-{Limit,Remaining}: 100, 50", "RateLimit-Policy: 100;w=10"}, "50 of 100 requests, 10/s"},
		"IETF, draft 07": {200, []string{"RateLimit: limit=100, remaining=50, reset=5", "RateLimit-Policy: 100;w=10"}, "50 of 100 requests, reset in 5 s"},
		"IETF, draft 11": {200, []string{
			`RateLimit: "day"; r=50; t=30, "a,b";r=5, "bytes";r=0`, `RateLimit-Policy: "day";q=100;w=86400, "a,b";q=9;w=3, "bytes";q=9;qu="content-bytes"`,
		}, "5 of 9 requests (" + shownName("a,b") + "), 3/s; 50 of 100 requests (day), reset in 30 s; limit a,b_day"},
		"IETF, draft 12": {200, []string{"RateLimit: default;a=50;w=30", "RateLimit-Policy: default;q=100;w=60"}, "50 of 100 requests, reset in 30 s"},
		"a server in Go": {429, []string{"Retry-After: Tue, 01 Dec 2026 12:30:00 UTC"}, "rejected for 30m0s"},

		"no limit":              {403, []string{"x-ratelimit-{remaining,reset,used}: 0.0, 600, 100"}, "0 of 1 requests, reset in 600 s; rejected for 0s"},
		"only a remainder of 0": {403, []string{"x-ratelimit-remaining: 0"}, "rejected for 0s"},
		"a window in the name": {200, []string{"X-RateLimit-{Limit,Remaining}-Second: 5, 4", "X-RateLimit-15min-{Limit,Remaining}: 90, 9"},
			"9 of 90 requests per 900 s, 0.1/s; 4 of 5 requests per second, 5/s"},
		"a unit in the name": {200, []string{"X-Rate-Limit-{Limit,Remaining,Reset-Ms}: 5, 4, 9000"}, "4 of 5 requests, reset in 9 s"},
		"an HTTP date":       {200, []string{"X-Rate-Limit-{Limit,Remaining}: 5, 4", "X-Rate-Limit-Reset: Tue, 01 Dec 2026 12:00:09 GMT"}, "4 of 5 requests, reset in 9 s"},
		"other units": {200, []string{
			"X-RateLimit-Complexity-{Limit,Remaining}: 9, 0", "X-RateLimit-{Limit,Remaining}-Concurrent-Requests: 9, 0", "X-Limit-Remaining: 0",
		}, ""},
	} {
		if got := learned(status(c.status, spelledOut(c.headers...)...)); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", service, got, c.want)
		}
	}
}

func drawReply(t *rapid.T) reply {
	names := rapid.Custom(func(t *rapid.T) string {
		return "x-ratelimit-" + rapid.SampledFrom([]string{"limit", "remaining", "remaining", "reset", "period"}).Draw(t, "field") +
			rapid.SampledFrom([]string{"", "", "-requests", "-tokens", "-output-tokens", "-0-day", "-month"}).Draw(t, "bucket")
	})
	others := rapid.SampledFrom([]string{"Retry-After", "Retry-After-Ms", "Date", "RateLimit", "RateLimit-Policy", "X-Call-Limit", "X-RateLimit-Resource"})
	values := rapid.SampledFrom([]string{
		"0", "0", "0", "1", "0.0001", "5", "60", "299", "86400", "1e13", "1e99", "-1", "NaN", "", "1ns", "24h", "2100-01-01T00:00:00Z", "9/0", "40/40",
		"a;r=0;t=99999", "a;q=0;w=0", "limit=1, remaining=0, reset=1e12", `"`, "Tue, 01 Dec 1970 12:00:09 GMT",
	})
	r := status(rapid.SampledFrom([]int{200, 200, 403, 429, 503}).Draw(t, "status"))
	for name, value := range rapid.MapOfN(rapid.OneOf(names, names, names, others), values, 0, 12).Draw(t, "headers") {
		r.headers = append(r.headers, name+": "+value)
	}
	return r
}

// Promise: headers-are-bounded
func TestAccount_sends_again_within_MaxWait_whatever_the_headers_say(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(draw *rapid.T) {
		replies := rapid.SliceOfN(rapid.Custom(drawReply), 1, 4).Draw(draw, "replies")
		var stopped time.Duration
		synctest.Test(t, func(t *testing.T) {
			s := &scene{T: t, redis: newMemoryStore(), start: time.Now()}
			s.transport = Transport{Base: roundTripper(s.receive), MaxWait: 20 * time.Second}
			s.a = newProcess(t, s.redis)
			s.script(replies...)
			for len(s.arrivals()) <= len(replies) && time.Since(s.start) < 5*time.Minute {
				_, _ = s.outcome(request(s.a.activity(s.Context(), normal), "call", 10))
				pass(100 * time.Millisecond)
			}
			sent := append(s.arrivals(), arrival{at: time.Since(s.start)})
			for i := range sent[1:] {
				stopped = max(stopped, sent[i+1].at-sent[i].at)
			}
		})
		if stopped > 21*time.Second {
			draw.Fatalf("nothing was sent for %v", stopped)
		}
	})
}

func FuzzHeaders(f *testing.F) {
	f.Add(429, "x-ratelimit-limit: 60\nx-ratelimit-remaining: 0\nx-ratelimit-reset: 1499876315\nretry-after: 2", `{"error":{"code":"x"}}`)
	f.Add(200, "ratelimit: \"a\";r=5;t=3, b;a=1\nratelimit-policy: \"a\";q=9;w=60\nx-api-call-limit: 1/40", "")
	f.Add(403, "x-ratelimit-remaining-req-10-second: 0\nx-ratelimit-limit-req-10-second: 5, 5;w=1", `[{"error":{"details":[{"retryDelay":"1s"}]}}]`)
	f.Fuzz(func(t *testing.T, code int, headers, body string) {
		response := status(code, strings.Split(headers, "\n")...).response()
		response.Body = struct {
			*strings.Reader
			io.Closer
		}{strings.NewReader(body), response.Body}
		defer response.Body.Close()
		a, s := readAnswer(response), state{}
		for range 3 {
			correction{answer: a, cost: cost{1, 10, 0, 500}, maxWait: time.Minute}.apply(&s)
			s.advance(time.Second)
		}
		stored, isReadable := decode(string(encode(s)))
		if wait, _ := stored.delay(head{Cost: cost{1, 10, 0, 500}}, cost{}); !isReadable || wait > 60 || len(s.Buckets) > maxBuckets {
			t.Errorf("got a wait of %v s for %+v", wait, s)
		}
	})
}

func TestHeaders_give_the_size_and_the_rate_of_a_bucket(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit, remaining, reset string
		size, perSecond         float64
	}{
		"for a minute":         {"600", "500", "10s", 600, 10},
		"without a reset":      {"600", "500", "", 600, 10},
		"enforced each second": {"600", "4", "600ms", 10, 10},
		"for a day":            {"14400", "14000", "40m0s", 14400, 1.0 / 6},
		"only the remainder":   {"-1", "599", "", 600, 10},
	} {
		response := status(200, "x-ratelimit-limit-requests: "+c.limit, "x-ratelimit-remaining-requests: "+c.remaining,
			"x-ratelimit-reset-requests: "+c.reset).response()
		var s state
		correction{answer: readAnswer(response), cost: cost{requests: 1}, maxWait: time.Minute}.apply(&s)
		_ = response.Body.Close()
		if b := s.Buckets["requests"]; math.Abs(b.Size-c.size)+math.Abs(b.Rate-c.perSecond) > 1e-6 {
			t.Errorf("%s: got %+v; want a size of %v and a rate of %v", name, b, c.size, c.perSecond)
		}
	}
}
