package accounts

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// gauge is what a response reports about one bucket.
type gauge struct {
	name         string // for people
	unit         unit
	isSpelledOut bool    // the header names the unit
	limit        float64 // 0: not reported
	remaining    float64
	window       float64 // the seconds for which the limit is; 0: not reported
	reset        countdown
}

// maxBuckets bounds the gauges of a response, and the buckets of an account.
const maxBuckets = 16

// reading has the values of the headers about one subject, as far as they make sense.
type reading struct {
	gauge
	hasRemaining bool
}

// gauges returns what the headers say about limits, and the name of the limit if the service has several.
func (h headers) gauges() (all []gauge, limit string) {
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
	// Of two spellings, such as Reset and Reset-After, the later one holds.
	slices.SortFunc(found, func(a, b header) int { return cmp.Compare(a.spelling, b.spelling) })

	readings := make(map[subject]reading)
	for _, name := range found {
		text := h.Get(name.spelling)
		if name.field == nameField && name.subject.words == "" {
			limit = text
			continue
		}
		r := readings[name.subject]
		h.readInto(&r, name.headerName, text)
		readings[name.subject] = r
	}
	policies := h.list("Ratelimit-Policy")
	ofPolicies, policyNames := h.ietfGauges(policies)
	all = append(gaugesOf(readings), ofPolicies...)
	all = all[:min(len(all), maxBuckets)]
	for i, g := range all {
		all[i].window = cmp.Or(g.window, windowOf(policies, g.limit))
	}
	return disambiguated(all), cmp.Or(limit, policyNames)
}

// readInto reads the value of one header. Of a list, as in "100, 100;w=60", the first element is the one that applies.
func (h headers) readInto(r *reading, name headerName, text string) {
	first, _, _ := strings.Cut(text, ",")
	first, _, _ = strings.Cut(first, ";")
	n, isNumber := number(first)
	switch {
	case name.field == resetField && !isNumber:
		r.reset = cmp.Or(h.timeIn(text), r.reset) // a date has a comma
	case name.field == usageField:
		ofUsed, ofLimit, _ := strings.Cut(text, "/")
		used, hasUsed := number(ofUsed)
		r.limit, _ = number(ofLimit)
		r.remaining, r.hasRemaining = max(r.limit-used, 0), hasUsed
	case !isNumber:
	case name.field == resetField:
		r.reset = h.timeIn(first)
		if r.reset.form == bareNumber && name.timeUnit > 0 {
			r.reset = countdown{n * name.timeUnit, duration}
		}
	case name.field == limitField:
		r.limit = n
		r.window = cmp.Or(r.window, windowOf(parseList(text), n))
	case name.field == remainingField:
		r.remaining, r.hasRemaining = n, true
	case name.field == windowField:
		r.window = n * cmp.Or(name.timeUnit, 1)
	}
}

// gaugesOf returns the readings that are complete and understood, by name.
func gaugesOf(readings map[subject]reading) (all []gauge) {
	bySubject := func(a, b subject) int {
		return cmp.Or(cmp.Compare(a.words, b.words), cmp.Compare(a.window, b.window), cmp.Compare(a.service, b.service))
	}
	for _, s := range slices.SortedFunc(maps.Keys(readings), bySubject) {
		r := readings[s]
		var isKnown bool
		r.unit, r.isSpelledOut, isKnown = s.unit()
		if isKnown && r.hasRemaining {
			r.name, r.window = excerpt.Of(s.String(), longestName), cmp.Or(s.window, r.window)
			all = append(all, r.gauge)
		}
	}
	return all
}

func (g gauge) isSizeless() bool { return !g.isSpelledOut && g.limit == 0 }

func (g gauge) givesNoRate() bool { return g.limit < 1 && g.remaining < 1 && g.reset.seconds == 0 }

// disambiguated applies the rules that need several values, or several gauges.
func disambiguated(all []gauge) (unique []gauge) {
	countsInputApart := slices.ContainsFunc(all, func(g gauge) bool { return g.unit == input })
	isForASecond := slices.ContainsFunc(all, gauge.isForASecond)
	for _, g := range all {
		if g.limit < 1 {
			g.limit = 0
		}
		if g.window < 0.001 {
			g.window = 0
		}
		if g.unit == inputAndOutput && countsInputApart { // such a provider counts output when it is produced
			g.unit = input
		}
		if isForASecond && g.window == 0 && g.reset.seconds <= shortReset {
			g.window = 1
		}
		if g.resetsInMilliseconds() {
			g.reset = countdown{g.reset.seconds / 1000, duration}
		}
		same := slices.IndexFunc(unique, func(other gauge) bool { return other.name == g.name })
		switch {
		case same < 0:
			unique = append(unique, g)
		case g.remaining <= unique[same].remaining:
			unique[same] = g
		}
	}
	return unique
}

// shortReset is the most seconds that a limit for a second reports, with room for rounding.
const shortReset = 2.0

// isForASecond recognizes a bucket that holds more than its limit, and is still full again in a moment.
func (g gauge) isForASecond() bool {
	return g.limit >= 1 && g.remaining > g.limit && g.reset.form != noTime && g.reset.seconds <= shortReset
}

// resetsInMilliseconds reports whether a bare reset fits the window only as milliseconds.
func (g gauge) resetsInMilliseconds() bool {
	if g.reset.form != bareNumber || g.window == 0 {
		return false
	}
	if g.reset.seconds > g.window+shortReset {
		return true
	}
	if g.limit == 0 || g.remaining >= g.limit {
		return false
	}
	untilFull := 1000 * (g.limit - g.remaining) * g.window / g.limit
	return math.Abs(g.reset.seconds-untilFull) <= 1
}
