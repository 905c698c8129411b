package limits

import (
	"maps"
	"slices"
	"time"
)

const (
	// startsStep is the length of the periods in which a process counts the starts of activities. startsMemory is how
	// long it keeps the count of a period.
	startsStep   = 10 * time.Second
	startsMemory = 5 * time.Minute
	// The rate of starts is measured over at least the last rateWindow. The window is extended into the past until it contains
	// rateStarts starts. So the rate adapts quickly for a busy limit, and is still known for a limit with slow activities.
	rateWindow = 30 * time.Second
	rateStarts = 20
)

// Starts counts the activities that have started under a limit, in periods of startsStep. The key is the beginning of
// the period, on Redis' clock.
type Starts map[Millis]int

// recent forgets old counts and those from before the clock was set back, and returns a copy of the others.
func (s Starts) recent(now Millis) Starts {
	maps.DeleteFunc(s, func(step Millis, _ int) bool {
		age := now.Time().Sub(step.Time())
		return age > startsMemory || age < -startsStep
	})
	return maps.Clone(s)
}

// PerMinute returns the current number of starts per minute. Idle time before the oldest start in the window does not
// count. The result is 0 until there are starts in two periods, because the first activities take all free permits at
// the same moment, which says nothing about the rate.
func (s Starts) PerMinute(now Millis) float64 {
	var count, first int
	var window time.Duration
	for _, step := range slices.Backward(slices.Sorted(maps.Keys(s))) {
		count += first
		first = s[step]
		window = now.Time().Sub(step.Time()) - startsStep // leave out the oldest period, which may be partly idle
		if window >= rateWindow && count >= rateStarts {
			break
		}
	}
	if count == 0 || window < startsStep/2 {
		return 0
	}
	return float64(count) / window.Minutes()
}
