package testinfra

import (
	"sync"
	"testing"
	"time"
)

const (
	// stopwatchTick is how often a Stopwatch looks at the clock.
	stopwatchTick = 10 * time.Millisecond
	// maxCountedGap is the most time that a Stopwatch counts between two readings of the clock. Any time beyond that is
	// treated as a stall of the machine.
	maxCountedGap = 2 * stopwatchTick
)

// Stopwatch measures time without the stalls of a busy machine, in which the test's process did not run. On a quiet
// machine it measures real time. Use it for an upper bound on a duration where testing/synctest is not possible.
type Stopwatch struct {
	mu       sync.Mutex
	lastLook time.Time
	counted  time.Duration
}

// StartStopwatch returns a Stopwatch that runs until the test ends.
func StartStopwatch(tb testing.TB) *Stopwatch {
	s := &Stopwatch{lastLook: time.Now()}
	var running sync.WaitGroup
	tb.Cleanup(running.Wait)
	running.Go(func() {
		for {
			select {
			case <-time.After(stopwatchTick):
				s.Elapsed()
			case <-tb.Context().Done():
				return
			}
		}
	})
	return s
}

// Elapsed returns the time since the start, without stalls.
func (s *Stopwatch) Elapsed() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.counted += min(now.Sub(s.lastLook), maxCountedGap)
	s.lastLook = now
	return s.counted
}
