package notifier

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

// follower keeps up with something in Redis whose changes are published: a reader with the log of a workflow id,
// and All with the list of workflow ids. It collects messages until run takes them. It is safe for concurrent
// use.
type follower struct {
	hub  *Hub
	ctx  context.Context
	wake chan struct{} // signals that there is mail

	mu      sync.Mutex
	mail    mail
	failure error         // why it does not keep up; nil if it does
	changed chan struct{} // closed and replaced at each change of failure
}

// mail is what has happened since the last update.
type mail struct {
	messages   []*redis.Message
	missing    bool    // messages may be missing
	answered   bool    // the status source has answered
	answer     []Event // its answer
	subscribed bool    // Redis has confirmed the subscription
	lost       error   // why it is not subscribed any more
}

func newFollower(ctx context.Context, h *Hub) *follower {
	return &follower{hub: h, ctx: ctx, wake: make(chan struct{}, 1), changed: make(chan struct{})}
}

func (f *follower) receive(do func(*mail)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do(&f.mail)
	signal(f.wake)
}

// signal sends to a channel with a buffer of one, unless it is full.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// check makes the follower read from Redis, since messages may have been lost.
func (f *follower) check() { f.receive(func(m *mail) { m.missing = true }) }

// subscribed tells the follower that Redis has confirmed its subscription, or why that is lost.
func (f *follower) subscribed(lost error) {
	f.receive(func(m *mail) { m.missing, m.subscribed, m.lost = true, lost == nil, lost })
}

func (f *follower) message(received *redis.Message) {
	f.receive(func(m *mail) {
		if len(m.messages) < f.hub.options.Buffer {
			m.messages = append(m.messages, received)
		} else {
			m.missing = true
		}
	})
}

// take returns the mail, without what it returned before. After a failure, messages may be missing.
func (f *follower) take() mail {
	f.mu.Lock()
	defer f.mu.Unlock()
	taken := f.mail
	taken.missing = taken.missing || f.failure != nil
	f.mail = mail{subscribed: taken.subscribed, lost: taken.lost}
	return taken
}

// run calls update when there is mail, again after a failure, and every so often in case that a message was lost.
func (f *follower) run(every time.Duration, update func(mail) error) {
	defer f.setFailure(nil)
	var retry backoff.Backoff
	timer := time.NewTimer(every)
	defer timer.Stop()
	for {
		select {
		case <-f.wake:
		case <-timer.C:
			f.check()
		case <-f.ctx.Done():
			return
		}
		m := f.take()
		err := update(m)
		if f.ctx.Err() != nil {
			return
		}
		f.setFailure(err)
		if err != nil {
			timer.Reset(retry.Next())
			continue
		}
		retry.Failures = 0
		if m.missing || len(m.messages) > 0 { // not after an answer of the status source
			timer.Reset(every*9/10 + rand.N(every/5)) // so that idle followers do not read at the same moment
		}
	}
}

// setFailure records whether the follower keeps up.
func (f *follower) setFailure(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if (err == nil) != (f.failure == nil) {
		f.hub.fail(f.ctx, err)
	}
	if f.failure != nil || err != nil {
		close(f.changed)
		f.changed = make(chan struct{})
	}
	f.failure = err
}

// state returns a channel that is closed when the second result changes: why the follower does not keep up.
func (f *follower) state() (changed <-chan struct{}, failure error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed, f.failure
}

// await waits until begun is closed. It returns an error at once if that cannot happen, and during an outage when
// ctx ends.
func (f *follower) await(ctx context.Context, begun <-chan struct{}) error {
	for {
		changed, failure := f.state()
		if failure != nil && !passes(failure) {
			return failure
		}
		select {
		case <-begun:
			return nil
		case <-changed:
		case <-ctx.Done():
			if failure != nil {
				return failure
			}
			return context.Cause(ctx)
		}
	}
}
