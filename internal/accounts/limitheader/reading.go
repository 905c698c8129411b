package limitheader

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// reading collects the valid values of all headers that describe one limit.
type reading struct {
	ReportedLimit
	hasRemaining bool
}

// add stores the value of one header in the reading. If the value is a list, such as "100, 100;w=60", its first element
// applies.
func (r *reading) add(h Headers, name headerName, text string) {
	first, _, _ := strings.Cut(text, ",")
	first, _, _ = strings.Cut(first, ";")
	n, isNumber := number(first)
	switch {
	case name.field == resetField && !isNumber:
		// Parse the whole text and not only its first element, because a date can contain a comma.
		r.Reset = cmp.Or(h.timeIn(text), r.Reset)
	case name.field == usageField:
		ofUsed, ofLimit, _ := strings.Cut(text, "/")
		used, hasUsed := number(ofUsed)
		r.Limit, _ = number(ofLimit)
		r.Remaining, r.hasRemaining = max(r.Limit-used, 0), hasUsed
	case !isNumber:
	case name.field == resetField:
		r.Reset = h.timeIn(first)
		if r.Reset.Form == BareNumber && name.timeUnit > 0 {
			r.Reset = Countdown{n * name.timeUnit, Duration}
		}
	case name.field == limitField:
		r.Limit = n
		r.WindowSeconds = cmp.Or(r.WindowSeconds, windowOf(parseList(text), n))
	case name.field == remainingField:
		r.Remaining, r.hasRemaining = n, true
	case name.field == windowField:
		r.WindowSeconds = n * cmp.Or(name.timeUnit, 1)
	}
}

// limitsOf returns the readings that have a remaining count and a known unit, as limits sorted by name.
func limitsOf(readings map[subject]reading) (all []ReportedLimit) {
	bySubject := func(a, b subject) int {
		return cmp.Or(cmp.Compare(a.words, b.words), cmp.Compare(a.window, b.window), cmp.Compare(a.service, b.service))
	}
	for _, s := range slices.SortedFunc(maps.Keys(readings), bySubject) {
		r := readings[s]
		var isKnown bool
		r.Unit, r.NamesUnit, isKnown = s.unit()
		if isKnown && r.hasRemaining {
			r.Name, r.WindowSeconds = excerpt.Of(s.String(), maxNameBytes), cmp.Or(s.window, r.WindowSeconds)
			all = append(all, r.ReportedLimit)
		}
	}
	return all
}

// disambiguated returns the limits with the details filled in that take several headers to infer: whether a reset is in
// milliseconds, whether the window is one second, and whether a limit on "tokens" counts only input. Of two limits with
// the same name, it keeps the one with less remaining.
func disambiguated(all []ReportedLimit) (unique []ReportedLimit) {
	countsInputApart := slices.ContainsFunc(all, func(l ReportedLimit) bool { return l.Unit == Input })
	hasPerSecondLimit := slices.ContainsFunc(all, ReportedLimit.isPerSecondLimit)
	for _, l := range all {
		if l.Limit < 1 {
			l.Limit = 0
		}
		if l.WindowSeconds < 0.001 {
			l.WindowSeconds = 0
		}
		if l.Unit == InputAndOutput && countsInputApart {
			// A provider that also has a separate limit on input tokens does not charge max_tokens in advance. So when
			// a request starts, only its input counts against the combined limit.
			l.Unit = Input
		}
		if hasPerSecondLimit && l.WindowSeconds == 0 && l.Reset.Seconds <= ShortResetSeconds {
			l.WindowSeconds = 1
		}
		if l.resetsInMilliseconds() {
			l.Reset = Countdown{l.Reset.Seconds / 1000, Duration}
		}
		same := slices.IndexFunc(unique, func(other ReportedLimit) bool { return other.Name == l.Name && other.Policy == l.Policy })
		switch {
		case same < 0:
			unique = append(unique, l)
		case l.Remaining <= unique[same].Remaining:
			unique[same] = l
		}
	}
	return unique
}
