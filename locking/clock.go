package locking

import (
	"time"
)

// instant is one moment on two clocks. The monotonic clock cannot be set, but stops while the machine is
// suspended (CLOCK_MONOTONIC). The wall clock continues then, but can be set.
type instant struct {
	mono time.Time // as time.Now returns it
	wall time.Time // without monotonic reading
}

// clock returns the time. Tests replace it.
type clock func() instant

func systemClock() instant {
	now := time.Now()
	return instant{mono: now, wall: now.Round(0)}
}

// since returns the time from earlier to i. It uses whichever clock advanced more, because the clock of Redis may
// have advanced just as much.
func (i instant) since(earlier instant) time.Duration {
	return max(i.mono.Sub(earlier.mono), i.wall.Sub(earlier.wall))
}

// until returns the time from i to later, on the clock that gets there first.
func (i instant) until(later instant) time.Duration { return -i.since(later) }

func (i instant) add(d time.Duration) instant { return instant{i.mono.Add(d), i.wall.Add(d)} }
