package notifier

import (
	"slices"
	"sync"
	"time"
)

// PacedPublisher limits the rate of progress events. It passes the first progress event of a task to
// another publisher immediately, and after that at most one per interval: the last one, when the interval
// ends. It passes other events immediately, after the task's pending progress event. It is safe
// for concurrent use. Use Pace to create one.
type PacedPublisher struct {
	next  Publisher
	every time.Duration

	mu      sync.Mutex
	pending map[string]*Event // by task key: the event that waits for the end of a task's interval, or nil
}

var _ Publisher = (*PacedPublisher)(nil)

// Pace returns a publisher that passes events on to next, but at most one progress event of a
// task in each interval of length every. Call Flush after the last event.
func Pace(next Publisher, every time.Duration) *PacedPublisher {
	return &PacedPublisher{next: next, every: every, pending: make(map[string]*Event)}
}

// Publish implements Publisher.
func (p *PacedPublisher) Publish(ev Event) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := ev.TaskKey()
	if ev.Kind != KindProgress {
		p.passPending(key)
		return p.next.Publish(ev)
	}
	if _, inInterval := p.pending[key]; !inInterval {
		p.beginInterval(key)
		return p.next.Publish(ev)
	}
	// next sees the event too late to return an error to the caller.
	if checks, ok := p.next.(interface{ checkEvent(ev *Event) error }); ok {
		if err := checks.checkEvent(&ev); err != nil {
			return err
		}
	}
	if ev.Time.IsZero() {
		ev.Time = time.Now()
	}
	ev.Data = slices.Clone(ev.Data)
	p.pending[key] = &ev
	return nil
}

// beginInterval starts an interval of a task. The caller holds mu.
func (p *PacedPublisher) beginInterval(key string) {
	p.pending[key] = nil
	time.AfterFunc(p.every, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.pending[key] == nil {
			delete(p.pending, key)
			return
		}
		p.passPending(key)
		p.beginInterval(key)
	})
}

// passPending passes the pending event of a task on. The caller holds mu.
func (p *PacedPublisher) passPending(key string) {
	if ev := p.pending[key]; ev != nil {
		_ = p.next.Publish(*ev) // the event is valid; if next is closed, the event is lost like any other
		p.pending[key] = nil
	}
}

// Flush passes all pending events on without waiting for the end of their intervals. The publisher
// can still be used afterwards.
func (p *PacedPublisher) Flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key := range p.pending {
		p.passPending(key)
	}
}
