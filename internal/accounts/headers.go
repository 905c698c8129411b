package accounts

import (
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// headers are those of a response. A value that makes no sense counts as missing.
type headers struct {
	http.Header
	now time.Time // on the provider's clock
}

// readHeaders returns the headers of a response that has arrived at this time.
func readHeaders(h http.Header, arrived time.Time) headers {
	const precision = 2 * time.Second // Date has whole seconds, and takes time to arrive
	date, found := parseDate(h.Get("Date"))
	if found && arrived.Sub(date).Abs() > precision {
		return headers{h, date}
	}
	return headers{h, arrived}
}

// retryAfter returns 0 if the response names no time.
func (h headers) retryAfter() time.Duration {
	if ms, found := number(h.Get("Retry-After-Ms")); found && ms > 0 {
		return durationOf(ms / 1000)
	}
	return durationOf(h.timeIn(h.Get("Retry-After")).seconds)
}

// isCached reports whether a CDN, or a cache in Base, has served a stored response.
func (h headers) isCached() bool {
	age, _ := number(h.Get("Age"))
	return age > 0 || !slices.Contains([]string{"", "0", "false"}, h.Get("X-From-Cache"))
}

// forbidsRetry reports whether a header such as X-Should-Retry is false.
func (h headers) forbidsRetry() bool {
	for name, values := range h.Header {
		if strings.HasSuffix(name, "-Should-Retry") && slices.Contains(values, "false") {
			return true
		}
	}
	return false
}

// timeForm is how a header gives a time.
type timeForm int

const (
	noTime     timeForm = iota
	bareNumber          // probably seconds
	duration            // with its unit
	instant             // a date or a Unix time, which may be rounded down to a second
)

// countdown is a time in a header.
type countdown struct {
	seconds float64 // from now
	form    timeForm
}

// dateLayouts include the dates that http.ParseTime rejects, but that servers send: in "UTC", or without seconds.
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

// timeIn reads a time by its form: seconds, "6m0s", a date or a Unix time.
func (h headers) timeIn(text string) countdown {
	const unixSeconds, unixMillis = 1e9, 1e12 // the year 2001
	until := func(t time.Time) countdown { return countdown{max(t.Sub(h.now).Seconds(), 0), instant} }
	switch n, isNumber := number(text); {
	case text == "":
		return countdown{}
	case n >= unixMillis:
		return until(time.UnixMilli(int64(n)))
	case n >= unixSeconds:
		return until(time.UnixMilli(int64(n * 1000)))
	case isNumber:
		return countdown{n, bareNumber}
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return countdown{d.Seconds(), duration}
	}
	if t, found := parseDate(text); found {
		return until(t)
	}
	return countdown{}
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
