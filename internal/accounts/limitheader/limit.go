package limitheader

import "math"

// ReportedLimit holds the values that a response's headers give for one rate limit, such as its size, its remaining
// count and its reset.
type ReportedLimit struct {
	Name string // Name is a text for people, such as "input tokens".
	// Policy is the name of the limit's policy, if the IETF's header RateLimit lists several policies. The name comes
	// from the server, and is not sanitized.
	Policy        string
	Unit          Unit
	NamesUnit     bool    // The header's name has the unit, as at model providers. Otherwise Requests is assumed.
	Limit         float64 // Limit is 0 if no header reports it.
	Remaining     float64
	WindowSeconds float64 // WindowSeconds is the period to which Limit applies, or 0 if no header reports it.
	Reset         Countdown
}

// Unit is what a limit counts. The values are stored in Redis, so they must not change.
type Unit int

// These are the units that the parser recognizes.
const (
	Requests       Unit = iota
	Input               // Input counts the tokens of prompts.
	Output              // Output counts generated tokens.
	InputAndOutput      // InputAndOutput counts both kinds of tokens together.
)

const (
	// MaxLimits is the most limits that are read from one response.
	MaxLimits = 16
	// ShortResetSeconds is the longest reset that a per-second limit can report, allowing for rounding.
	ShortResetSeconds = 2.0

	maxNameBytes = 80
)

// HasOnlyRemaining reports whether the headers give a remaining count, but neither a limit nor a unit.
func (l ReportedLimit) HasOnlyRemaining() bool { return !l.NamesUnit && l.Limit == 0 }

// GivesNoRate reports whether the headers say that nothing remains, but give neither a limit nor a reset.
func (l ReportedLimit) GivesNoRate() bool {
	return l.Limit < 1 && l.Remaining < 1 && l.Reset.Seconds == 0
}

// isPerSecondLimit reports whether the limit seems to apply to each second. That is assumed if more remains than the
// limit, as at APIs that allow bursts, and the reset is at most 2 s away. An example is a limit of 10 with 25
// remaining, and a reset in 1 s.
func (l ReportedLimit) isPerSecondLimit() bool {
	return l.Limit >= 1 && l.Remaining > l.Limit && l.Reset.Form != NoTime && l.Reset.Seconds <= ShortResetSeconds
}

// resetsInMilliseconds reports whether a reset header without a unit has to be in milliseconds. One sign is a number
// that is too large for seconds, such as 5000 with a window of 60 s. The other is a number that equals the milliseconds
// needed to refill what was used, such as 50 after 1 request of 1,200 a minute.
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
