package redisdial

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

const (
	// patience is how long a handshake waits for its reply in a turn.
	patience = 20 * time.Second
	// A handshake without a reply holds back the next one only this long, because the next one may reach another server through a
	// proxy or a DNS name.
	maxSilence, maxSilenceInOverload = 3 * time.Second, 8 * time.Second
	// maxPause limits the pause after a slow handshake.
	maxPause = 30 * time.Second
)

// turns spaces out the handshakes with one server. It is safe for concurrent use.
//
// The handshake of a turn outlives its caller. It thus notices the end of a hang immediately, and tells a silent server from an
// overloaded one. Only the latter causes pauses between the turns.
type turns struct {
	current   chan struct{} // has an element during a turn; send one, and then call take
	unclaimed chan net.Conn // passes on a connection whose caller has given up

	mu           sync.Mutex
	slowReplies  int       // 0 while the server is silent
	firstReplyAt time.Time // the start of the overload, moved by discount
}

func newTurns() *turns {
	return &turns{current: make(chan struct{}, 1), unclaimed: make(chan net.Conn)}
}

// isOverloaded reports whether a handshake was slow although it started after a reply. One slow reply may be the end of a hang.
func (t *turns) isOverloaded() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.slowReplies > 1
}

func (t *turns) isSilent() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.slowReplies == 0
}

// discount keeps a time in which the server was quick from counting as part of the overload.
func (t *turns) discount(quickFor time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.firstReplyAt = t.firstReplyAt.Add(quickFor)
}

// take returns the result of a dial that continues if the caller gives up. Only closed cancels that dial.
func (t *turns) take(caller, closed context.Context, connect connectFunc) (net.Conn, error) {
	wasSilent, longest := t.isSilent(), maxSilence
	if t.isOverloaded() {
		longest = maxSilenceInOverload
	}
	end := time.AfterFunc(longest, sync.OnceFunc(func() { <-t.current }))

	result := make(chan dialResult)
	go func() {
		ctx, cancel := context.WithTimeout(closed, patience)
		defer cancel()
		r := connect(ctx)
		select {
		case result <- r:
		case <-caller.Done():
			t.passOn(r.conn)
		}
		end.Reset(t.pauseAfter(r, wasSilent))
	}()
	select {
	case r := <-result:
		return r.conn, r.err
	case <-caller.Done():
		return nil, caller.Err()
	}
}

// passOn gives conn, which may be nil, to a dial that waits. It closes conn if there is none.
func (t *turns) passOn(conn net.Conn) {
	if conn == nil {
		return
	}
	select {
	case t.unclaimed <- conn:
	default:
		_ = conn.Close()
	}
}

// pauseAfter records the result of a turn's dial, and returns the pause until the next turn. wasSilent is the server's state
// when that dial started.
//
// The pause is random, so that the workers do not return together. It is at most eight times as long as the handshake, and that
// factor doubles with each slow reply. It is also shorter than the overload has lasted, because the renewals of locks may need a
// new connection too, and a brief overload must not end their leases.
func (t *turns) pauseAfter(r dialResult, wasSilent bool) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case r.timedOut() && !wasSilent:
		t.slowReplies = 0
	case r.err != nil, r.isQuick():
	case t.slowReplies == 0:
		t.slowReplies, t.firstReplyAt = 1, time.Now()
	case !wasSilent:
		t.slowReplies++
		doublings := min(t.slowReplies+1, 16) // without this bound, the shift would eventually overflow
		return rand.N(max(min(r.handshake<<doublings, time.Since(t.firstReplyAt), maxPause), 1))
	}
	return 0
}
