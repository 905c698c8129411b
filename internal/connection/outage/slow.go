package outage

import "time"

// IfSlow is for a call that may meet a Redis that hangs, which shows only in that the call is slow. Unless end
// is called within the given time, IfSlow calls slow on a goroutine of its own. end then closes the channel, and
// waits until slow has returned. A call that ends in time costs a timer and no more.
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
