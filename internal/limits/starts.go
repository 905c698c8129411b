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
	// A rate covers at least rateWindow, and then goes further back until it has rateStarts. So it follows a busy
	// limit quickly, and is still known for one with slow activities.
	rateWindow = 30 * time.Second
	rateStarts = 20
)

// starts counts the activities that have started under a limit, by the beginning of their step on Redis' clock.
type starts map[millis]int

// recent forgets old counts and those from before the clock was set back, and returns a copy of the others.
func (s starts) recent(now millis) starts {
	maps.DeleteFunc(s, func(step millis, _ int) bool {
		age := now.time().Sub(step.time())
		return age > startsMemory || age < -startsStep
	})
	return maps.Clone(s)
}

// perMinute returns the present rate. It leaves out the idle time before the first start that it covers. It is 0 until
// the starts span two steps, since free permits are all taken at the same time.
func (s starts) perMinute(now millis) float64 {
	var count, first int
	var window time.Duration
	for _, step := range slices.Backward(slices.Sorted(maps.Keys(s))) {
		count += first
		first = s[step]
		window = now.time().Sub(step.time()) - startsStep // from the end of the first step, which may be partly idle
		if window >= rateWindow && count >= rateStarts {
			break
		}
	}
	if count == 0 || window < startsStep/2 {
		return 0
	}
	return float64(count) / window.Minutes()
}
