package locking

import (
	"context"
	"sync"
)

// background tracks the work of a Manager, so that Close can cancel it and wait for it.
type background struct {
	closing context.Context // canceled by Close
	cancel  context.CancelFunc

	mu    sync.Mutex     // keeps beginTask from racing with Close
	tasks sync.WaitGroup // counts running Acquire calls, held leases and requests in flight
}

func newBackground() *background {
	b := new(background)
	b.closing, b.cancel = context.WithCancel(context.Background())
	return b
}

// beginTask registers a task. It returns false after Close. If it returns true, the caller must call tasks.Done.
func (b *background) beginTask() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closing.Err() != nil {
		return false
	}
	b.tasks.Add(1)
	return true
}

// stop cancels b.closing, and returns a channel that closes when all tasks have ended.
func (b *background) stop() <-chan struct{} {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()

	done := make(chan struct{})
	go func() {
		b.tasks.Wait()
		close(done)
	}()
	return done
}
