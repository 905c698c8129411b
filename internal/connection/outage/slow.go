package outage

import "time"

// IfSlow detects a Redis that hangs, whose only symptom is a slow call. Unless end is called within the given time,
// IfSlow calls slow in a new goroutine. end then closes the channel, and waits until slow has returned. A call that
// finishes in time costs only a timer.
func IfSlow(after time.Duration, slow func(ended <-chan struct{})) (end func()) {
	ended := make(chan struct{})
	returned := make(chan struct{})
	timer := time.AfterFunc(after, func() {
		defer close(returned)
		slow(ended)
	})
	return func() {
		if inTime := timer.Stop(); inTime {
			return
		}
		close(ended)
		<-returned
	}
}
