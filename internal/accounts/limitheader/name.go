package limitheader

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// field is the property of a limit that a header gives, such as its remaining count or its reset.
type field int

const (
	// limitField is the size of the limit. It is also assumed if a name has no field, as in "X-Rate-Limit".
	limitField field = iota
	remainingField
	resetField
	windowField
	usageField // usageField has the used amount and the limit in one value, such as "1/40".
	nameField  // nameField names the quota that the response is about, if the service has several.
)

var fieldWords = map[string]field{
	"limit": limitField, "max": limitField, "remaining": remainingField, "reset": resetField,
	"period": windowField, "renewalperiod": windowField, "interval": windowField, "window": windowField,
	"resource": nameField, "bucket": nameField, "name": nameField,
}

const (
	minute = 60.0
	hour   = 60 * minute
	day    = 24 * hour
)

// timeWords maps each word for a unit of time to that unit's length in seconds.
var timeWords = map[string]float64{
	"ms": 0.001, "millis": 0.001, "milliseconds": 0.001,
	"s": 1, "sec": 1, "second": 1, "seconds": 1, "secondly": 1,
	"m": minute, "min": minute, "minute": minute, "minutes": minute,
	"h": hour, "hour": hour, "hours": hour, "hourly": hour,
	"d": day, "day": day, "days": day, "daily": day,
	"week": 7 * day, "weekly": 7 * day, "month": 30 * day, "monthly": 30 * day,
}

var (
	// marker matches the word that marks a rate-limit header. The words before the marker name the service, and the
	// words after it describe the limit.
	marker = regexp.MustCompile(`rate-?limit|tokenlimit|call-limit$`)
	word   = regexp.MustCompile(`[a-z]+|[0-9]+`)

	requestWords = []string{"requests", "request", "req", "calls"}
	tokenWords   = []string{"tokens", "token", "bysize"}
	// scopeWords are words in a header's name that say whom the limit applies to, as in "X-RateLimit-User-Remaining".
	// Any other unrecognized word is taken for an unknown unit, such as "points", and the limit is ignored.
	scopeWords = []string{"account", "app", "burst", "client", "global", "ip", "key", "org", "organization", "project", "user"}
)

// headerName is the parsed name of a rate-limit header.
type headerName struct {
	field field
	// timeUnit converts the header's value to seconds: 0.001 for "Reset-Ms". It is 0 if the name has no unit.
	timeUnit float64
	subject  subject
}

// subject identifies the limit that a header is about. Headers with equal subjects describe the same limit.
type subject struct {
	service string // service has the words before "ratelimit", such as "anthropic".
	// words has the words after "ratelimit", such as "input tokens", except for words like "remaining" or "minute".
	words  string
	window float64
}

// readName parses the name of a header. It reports false if the header is not about a rate limit.
func readName(name string) (n headerName, found bool) {
	name = strings.ToLower(name)
	if !strings.Contains(name, "limit") { // This cheap check spares most headers the regular expression.
		return n, false
	}
	at := marker.FindStringIndex(name)
	if at == nil {
		return n, false
	}
	before, after := word.FindAllString(name[:at[0]], -1), word.FindAllString(name[at[1]:], -1)
	switch name[at[0]:at[1]] {
	case "tokenlimit":
		after = append(after, "tokens")
	case "call-limit":
		n.field = usageField
	}

	isField := func(w string) bool { _, is := fieldWords[w]; return is }
	if i := slices.IndexFunc(after, isField); i >= 0 {
		n.field = fieldWords[after[i]]
		after = slices.Delete(after, i, i+1)
	}
	n.subject.service, n.subject.words = n.withoutTimes(before), n.withoutTimes(after)
	return n, true
}

// withoutTimes removes the words about time from the words of a header's name, and returns the rest. It stores the time
// in n: as the unit of the header's value for a name like "Reset-Ms", or as the limit's window for a name like
// "Limit-10-Second".
func (n *headerName) withoutTimes(words []string) string {
	var others []string
	for i := 0; i < len(words); i++ {
		count := 1
		number, err := strconv.Atoi(words[i])
		hasCount := err == nil && i+1 < len(words) && timeWords[words[i+1]] > 0
		if hasCount {
			count = number
			i++
		}
		w := words[i]
		length := timeWords[w]
		switch {
		case w == "x", w == "per", w == "after", w == "at", w == "in":
		case length == 0, len(w) == 1 && !hasCount:
			others = append(others, w)
		case n.field == windowField, n.field == resetField && !hasCount && (length < 1 || w == "seconds"):
			n.timeUnit = length
		default:
			n.subject.window = float64(count) * length
		}
	}
	return strings.Join(others, " ")
}

// unit returns what a limit counts. namesUnit means that the header's name states the unit, as at model providers.
// isKnown is false for units other than requests and tokens, such as images, points or concurrent requests.
func (s subject) unit() (u Unit, namesUnit, isKnown bool) {
	words := strings.Fields(s.words)
	has := func(some ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(some, w) })
	}
	switch {
	case strings.Contains(s.service+s.words, "concurren"), has("parallel"):
		return 0, false, false
	case has(tokenWords...) && has("output", "generated"):
		return Output, true, true
	case has(tokenWords...) && has("input", "prompt"):
		return Input, true, true
	case has(tokenWords...):
		return InputAndOutput, true, true
	case has(requestWords...):
		return Requests, true, true
	}
	hasOtherNoun := slices.ContainsFunc(words, func(w string) bool { return !slices.Contains(scopeWords, w) })
	return Requests, false, !hasOtherNoun
}

// String returns a name for people, such as "input tokens" or "requests per day".
func (s subject) String() string {
	name := s.words
	if _, namesUnit, _ := s.unit(); !namesUnit {
		name = strings.TrimSpace(name + " requests")
	}
	switch name {
	case "req":
		name = "requests"
	case "bysize":
		name = "tokens"
	}
	if s.window == 0 {
		return name
	}
	for _, length := range []string{"second", "minute", "hour", "day", "week", "month"} {
		if timeWords[length] == s.window {
			return name + " per " + length
		}
	}
	return name + " per " + strconv.FormatFloat(s.window, 'f', -1, 64) + " s"
}
