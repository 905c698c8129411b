package locking

import (
	"context"
	"sync"
)

// idleGoroutines bounds the goroutines that wait for the next request, see spawn.
const idleGoroutines = 16

// background tracks the work of a Manager, so that Close can cancel it and wait for it.
type background struct {
	closing context.Context //nolint:containedctx // canceled by Close
	cancel  context.CancelFunc

	mu    sync.Mutex     // guards the start of tasks against Close
	tasks sync.WaitGroup // acquisitions, leases, requests
	jobs  chan func()    // hands a request to an idle goroutine
	idle  chan struct{}  // has one element for each idle goroutine
}

func newBackground(maxIdle int) *background {
	b := &background{jobs: make(chan func()), idle: make(chan struct{}, maxIdle)}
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

// spawn runs a request in the background; the caller must be a task. It prefers a goroutine that has just
// finished one: a new goroutine has to grow its stack for the Redis client, which takes a seventh of the CPU
// time of a request.
func (b *background) spawn(request func()) {
	select {
	case b.jobs <- request:
	default:
		b.tasks.Go(func() { b.work(request) })
	}
}

// work runs a request, and then further ones that spawn hands over.
func (b *background) work(request func()) {
	for request != nil {
		request()
		request = b.nextJob()
	}
}

// nextJob waits for the next request. It returns nil if enough goroutines wait already, and after Close.
func (b *background) nextJob() func() {
	select {
	case b.idle <- struct{}{}:
	default:
		return nil
	}
	select {
	case request := <-b.jobs:
		<-b.idle
		return request
	case <-b.closing.Done():
		return nil
	}
}

// stop cancels the context closing, and returns a channel that closes when all tasks have ended.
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
