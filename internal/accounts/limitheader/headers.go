package limitheader

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Headers reads rate limits from the headers of a response. A header with an invalid value counts as missing.
type Headers struct {
	http.Header
	now time.Time // now is the time of the response on the provider's clock.
}

// Parse returns the Headers of a response that arrived at the given time. If the header Date shows that the provider's
// clock differs from this machine's, dates in other headers are compared with Date.
func Parse(h http.Header, arrived time.Time) Headers {
	// Date has to differ from the local time by more than precision to prove that the clocks differ, because Date has
	// only whole seconds, and the response takes time to arrive.
	const precision = 2 * time.Second
	date, found := parseDate(h.Get("Date"))
	if found && arrived.Sub(date).Abs() > precision {
		return Headers{h, date}
	}
	return Headers{h, arrived}
}

// Limits returns the rate limits that the headers report. If a service has several quotas, such as GitHub's "core" and
// "search", quota is the name of the quota that these limits belong to.
func (h Headers) Limits() (all []ReportedLimit, quota string) {
	type header struct {
		headerName
		spelling string
	}
	var found []header
	for spelling := range h.Header {
		if name, isAboutLimit := readName(spelling); isAboutLimit {
			found = append(found, header{name, spelling})
		}
	}
	// The headers are sorted so that the result is deterministic. If two headers give the same field, such as Reset and
	// Reset-After, the later one in the alphabet wins.
	slices.SortFunc(found, func(a, b header) int { return cmp.Compare(a.spelling, b.spelling) })

	readings := make(map[subject]reading)
	for _, name := range found {
		text := h.Get(name.spelling)
		if name.field == nameField && name.subject.words == "" {
			quota = text
			continue
		}
		r := readings[name.subject]
		r.add(h, name.headerName, text)
		readings[name.subject] = r
	}
	policies := listOf(h, "Ratelimit-Policy")
	ofPolicies, policyNames := ietfLimits(h, policies)
	all = append(limitsOf(readings), ofPolicies...)
	all = all[:min(len(all), MaxLimits)]
	for i, l := range all {
		all[i].WindowSeconds = cmp.Or(l.WindowSeconds, windowOf(policies, l.Limit))
	}
	return disambiguated(all), cmp.Or(quota, policyNames)
}

// RetryAfter returns how long the response asks the client to wait, or 0 if the response names no useful time.
//
// The gateway LiteLLM limits requests and tokens in fixed windows. When it rejects a request for one of those limits,
// its Retry-After is the length of a whole window, even if the window is about to end. So RetryAfter returns 0 then.
func (h Headers) RetryAfter() time.Duration {
	if cause := h.Get(causeHeader); cause == "requests" || cause == "tokens" {
		return 0
	}
	if ms, found := number(h.Get("Retry-After-Ms")); found && ms > 0 {
		return durationOf(ms / 1000)
	}
	return durationOf(h.timeIn(h.Get("Retry-After")).Seconds)
}

// IsCached reports whether the response comes from a cache, such as a CDN or a caching http.RoundTripper.
func (h Headers) IsCached() bool {
	age, _ := number(h.Get("Age"))
	return age > 0 || !slices.Contains([]string{"", "0", "false"}, h.Get("X-From-Cache"))
}

// ForbidsRetry reports whether the provider asks not to retry the request, with a header such as "X-Should-Retry:
// false".
func (h Headers) ForbidsRetry() bool {
	for name, values := range h.Header {
		if strings.HasSuffix(name, "-Should-Retry") && slices.Contains(values, "false") {
			return true
		}
	}
	return false
}

// LimitsParallelRequests reports whether a gateway such as LiteLLM says that the API key has a limit on parallel
// requests. A success lists that limit among its rate-limit headers, and a rejection names the limit as its cause.
func (h Headers) LimitsParallelRequests() bool {
	for name := range h.Header {
		if strings.HasSuffix(name, "-Max_parallel_requests") {
			return true
		}
	}
	return h.Get(causeHeader) == parallelCause
}

// NamesOtherCause reports whether a gateway such as LiteLLM names the cause of a rejection, and that cause is not its
// limit on parallel requests.
func (h Headers) NamesOtherCause() bool {
	cause := h.Get(causeHeader)
	return cause != "" && cause != parallelCause && !strings.Contains(cause, "concurren")
}

const causeHeader, parallelCause = "Rate_limit_type", "max_parallel_requests"

// TimeForm is the format in which a header gives a time.
type TimeForm int

// These are the formats of a time in a header. NoTime means that the header is missing or invalid.
const (
	NoTime     TimeForm = iota
	BareNumber          // BareNumber is a number without a unit, which probably means seconds.
	Duration            // Duration is a number with a unit, such as "6m0s".
	Instant             // Instant is a date or a Unix time, which may be rounded down to a second.
)

// Countdown is a time that a header gives, such as the time of a reset.
type Countdown struct {
	Seconds float64 // Seconds counts from the time of the response.
	Form    TimeForm
}

// dateLayouts are the accepted formats of dates. They include formats that http.ParseTime rejects but servers send,
// such as dates in "UTC" or without seconds.
var dateLayouts = []string{
	http.TimeFormat, time.RFC3339, "2006-01-02T15:04Z07:00",
	"Mon, 02 Jan 2006 15:04:05 UTC", time.RFC1123Z, "Monday, 02-Jan-06 15:04:05 GMT", time.ANSIC,
}

func parseDate(text string) (_ time.Time, found bool) {
	for _, layout := range dateLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// timeIn parses a header's value as a time: a number of seconds, a duration such as "6m0s", a date or a Unix time. It
// returns the zero Countdown for any other text.
func (h Headers) timeIn(text string) Countdown {
	// Read as Unix times, both thresholds are in the year 2001. A number that is at least as large is taken for a Unix
	// time, and not for a duration.
	const unixSeconds, unixMillis = 1e9, 1e12
	until := func(t time.Time) Countdown { return Countdown{max(t.Sub(h.now).Seconds(), 0), Instant} }
	switch n, isNumber := number(text); {
	case text == "":
		return Countdown{}
	case n >= unixMillis:
		return until(time.UnixMilli(int64(n)))
	case n >= unixSeconds:
		return until(time.UnixMilli(int64(n * 1000)))
	case isNumber:
		return Countdown{n, BareNumber}
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return Countdown{d.Seconds(), Duration}
	}
	if t, found := parseDate(text); found {
		return until(t)
	}
	return Countdown{}
}

// number parses a decimal number. It rejects negative numbers, and numbers that are too large to compute with.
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

// durationOf converts seconds to a Duration. The result is at most a year, so that no header can cause an overflow.
func durationOf(seconds float64) time.Duration {
	return time.Duration(min(seconds, 365*day) * float64(time.Second))
}
