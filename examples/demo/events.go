package main

import (
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// seen holds the observations that the demo collects from status events for its final checks.
type seen struct {
	began, paused map[string]bool // tasks whose code ran, and those that waited for Redis
	delays        []time.Duration // how long each event before the outage took to reach the screen
	outage        time.Duration   // how long this process could not reach Redis
	outageIsDue   bool            // killRedis has started
}

// note records an event that is on the screen.
func (s *seen) note(ev notifier.Event) {
	if !s.outageIsDue {
		s.delays = append(s.delays, time.Since(ev.Time))
	}
	switch {
	case ev.Status == notifier.StatusPaused:
		s.paused[ev.TaskID] = true
	case ev.Status == notifier.StatusRunning && !ev.OfWorkflow():
		s.began[ev.TaskID] = true
	}
}

// errorOf returns an error unless the final event of the order reports that it succeeded.
func errorOf(final notifier.Event) error {
	if final.Status != notifier.StatusSuccess {
		return fmt.Errorf("the order ended as %s: %s", final.Status, final.Reason)
	}
	return nil
}
