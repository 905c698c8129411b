package limitheader

import "math"

// ReportedLimit is what a response reports about one rate limit.
type ReportedLimit struct {
	Name string // for people, such as "input tokens"
	// Policy is set if the IETF's header RateLimit lists several policies. It is the server's text, unchecked.
	Policy        string
	Unit          Unit
	NamesUnit     bool    // the header's name has the unit, as at model providers. Otherwise Requests is assumed.
	Limit         float64 // 0: not reported
	Remaining     float64
	WindowSeconds float64 // the period to which Limit applies; 0: not reported
	Reset         Countdown
}

// Unit is what a limit counts. The values are stored in Redis, so they must not change.
type Unit int

// The units that the parser recognizes.
const (
	Requests       Unit = iota
	Input               // tokens
	Output              // tokens
	InputAndOutput      // tokens
)

const (
	// MaxLimits bounds the limits that are read from one response.
	MaxLimits = 16
	// ShortResetSeconds is the longest reset that a limit for one second reports, with room for rounding.
	ShortResetSeconds = 2.0

	maxNameBytes = 80
)

// HasOnlyRemaining reports whether the headers give a remaining count, but neither a limit nor a unit.
func (l ReportedLimit) HasOnlyRemaining() bool { return !l.NamesUnit && l.Limit == 0 }

// GivesNoRate reports whether the headers say that nothing remains, but give neither a limit nor a reset.
func (l ReportedLimit) GivesNoRate() bool {
	return l.Limit < 1 && l.Remaining < 1 && l.Reset.Seconds == 0
}

// isForASecond recognizes a bucket that holds more than its limit, and is still full again in a moment.
func (l ReportedLimit) isForASecond() bool {
	return l.Limit >= 1 && l.Remaining > l.Limit && l.Reset.Form != NoTime && l.Reset.Seconds <= ShortResetSeconds
}

// resetsInMilliseconds reports whether a bare reset fits the window only as milliseconds.
func (l ReportedLimit) resetsInMilliseconds() bool {
	if l.Reset.Form != BareNumber || l.WindowSeconds == 0 {
		return false
	}
	if l.Reset.Seconds > l.WindowSeconds+ShortResetSeconds {
		return true
	}
	if l.Limit == 0 || l.Remaining >= l.Limit {
		return false
	}
	untilFull := 1000 * (l.Limit - l.Remaining) * l.WindowSeconds / l.Limit
	return math.Abs(l.Reset.Seconds-untilFull) <= 1
}
