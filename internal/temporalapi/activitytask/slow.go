package activitytask

import "time"

// IfSlow calls slow on a goroutine of its own unless end is called within the given time. end closes the
// channel, and waits until slow has returned. What ends in time costs a timer and no more.
func IfSlow(after time.Duration, slow func(ended <-chan struct{})) (end func()) {
	ended, returned := make(chan struct{}), make(chan struct{})
	timer := time.AfterFunc(after, func() {
		defer close(returned)
		slow(ended)
	})
	return func() {
		if !timer.Stop() {
			close(ended)
			<-returned
		}
	}
}
