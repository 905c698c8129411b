package accounts

import (
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// providers has a row for each way to name rate-limit headers. {bucket} is requests, tokens, input-tokens or
// output-tokens, and {field} is limit, remaining or reset.
var providers = []struct {
	header string
	tokens unit // what the bucket "tokens" counts when a request arrives
}{
	{"anthropic-ratelimit-{bucket}-{field}", input},
	{"x-ratelimit-{field}-{bucket}", inputAndOutput}, // OpenAI, Azure OpenAI, Groq
}

// gaugeHeaders are the names of the headers about one bucket.
type gaugeHeaders struct {
	name                    string
	unit                    unit
	limit, remaining, reset string
}

// knownGauges is providers, spelled out.
var knownGauges = func() (all []gaugeHeaders) {
	for _, p := range providers {
		for name, u := range map[string]unit{"requests": requests, "tokens": p.tokens, "input-tokens": input, "output-tokens": output} {
			header := func(field string) string {
				return http.CanonicalHeaderKey(strings.NewReplacer("{bucket}", name, "{field}", field).Replace(p.header))
			}
			all = append(all, gaugeHeaders{
				name: strings.ReplaceAll(name, "-", " "), unit: u,
				limit: header("limit"), remaining: header("remaining"), reset: header("reset"),
			})
		}
	}
	return all
}()

// gauge is what a response reports about one bucket.
type gauge struct {
	name      string
	unit      unit
	limit     float64 // 0: not reported
	remaining float64
	reset     float64 // seconds until the bucket is full
	hasReset  bool
}

// headers are those of a response. A value that makes no sense counts as missing.
type headers struct {
	http.Header
	now time.Time // on the provider's clock
}

// readHeaders returns the headers of a response that has arrived at this time.
func readHeaders(h http.Header, arrived time.Time) headers {
	const precision = 2 * time.Second // Date has whole seconds, and takes time to arrive
	if date, err := http.ParseTime(h.Get("Date")); err == nil && arrived.Sub(date).Abs() > precision {
		return headers{h, date}
	}
	return headers{h, arrived}
}

func (h headers) gauges() (all []gauge) {
	for _, known := range knownGauges {
		remaining, found := number(h.Get(known.remaining))
		if !found {
			continue
		}
		limit, _ := number(h.Get(known.limit))
		if limit < 1 {
			limit = 0
		}
		if limit == 0 && remaining < 1 { // that gives no rate
			continue
		}
		g := gauge{name: known.name, unit: known.unit, limit: limit, remaining: remaining}
		g.reset, g.hasReset = h.secondsUntil(h.Get(known.reset))
		all = append(all, g)
	}
	return all
}

// retryAfter returns 0 if the response names no time.
func (h headers) retryAfter() time.Duration {
	if ms, found := number(h.Get("Retry-After-Ms")); found && ms > 0 {
		return durationOf(ms / 1000)
	}
	seconds, _ := h.secondsUntil(h.Get("Retry-After"))
	return durationOf(seconds)
}

// secondsUntil reads a time in any format that providers use: seconds, "6m0s", RFC 3339, an HTTP date or a Unix time.
func (h headers) secondsUntil(text string) (seconds float64, found bool) {
	const unixSeconds, unixMillis = 1e9, 1e12 // the year 2001
	until := func(t time.Time) (float64, bool) { return max(t.Sub(h.now).Seconds(), 0), true }
	switch n, isNumber := number(text); {
	case text == "":
		return 0, false
	case n >= unixMillis:
		return until(time.UnixMilli(int64(n)))
	case n >= unixSeconds:
		return until(time.UnixMilli(int64(n * 1000)))
	case isNumber:
		return n, true
	}
	if d, err := time.ParseDuration(text); err == nil {
		return max(d.Seconds(), 0), d >= 0
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return until(t)
	}
	if t, err := http.ParseTime(text); err == nil {
		return until(t)
	}
	return 0, false
}

// number reads a number that is not negative, and small enough to compute with.
func number(text string) (n float64, found bool) {
	const largest = 1e13
	if text == "" {
		return 0, false
	}
	n, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err != nil || math.IsNaN(n) || n < 0 || n > largest {
		return 0, false
	}
	return n, true
}
