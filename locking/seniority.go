package locking

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/urgency"
)

// Redis gives a wake-up to the connection that has blocked longest. But a waiter blocks anew after each request, so
// among waits of over maxBlock the order is random, and each waiting process needs a connection for each name.
//
// So if more than maxUnordered processes wait for a name, only those that have waited longest block. The others sleep.
// All of them still send a request every maxBlock and take the lock or a permit if one is free, so a dead or frozen
// waiter stalls nobody.
//
// The waiter list, a key on the name's home master, has the six oldest waiters and a count of all (waiters.lua). A
// process removes its entry after a grant, and otherwise the entry expires after 1.5 s. These processes block:
//
//   - The first two.
//   - The first four, if the list has changed in the last 1.5 s. The next process that checks in fills a vacancy,
//     however briefly it has waited. So positions five and six do not block: they give older processes time to replace
//     such an entry.
//   - After such a change, also those that started to wait at most 1 s after the second. At 100 grants a second, those
//     are about 100 processes: enough until the sleepers check in again.
//
// Each level of urgency has its own list, in the same key. A process that is more urgent than the default checks in
// from the start of its wait. A woken process reads the key in the same round trip as its wake-up. If more urgent lists
// have entries, the process offers the wake-up to the most urgent list, through a separate queue on which that list's
// processes also block. If none of them is blocking at that moment, the process keeps the wake-up: waiting for them
// would leave the lock idle, and their entries may be stale. The lists of different groups (package urgency) ignore
// each other.
//
// Priorities are therefore not strict. If several permits become free at the same time, the most urgent process may get
// only one of them, and other processes get the rest.
//
// The lists are advisory: after any error, a process blocks, and keeps its wake-up.

const (
	// maxUnordered is the number of waiting processes up to which all of them block. If so few processes slept instead, a
	// free lock would go unnoticed for too long.
	maxUnordered = 10
	// longWait is how long a process waits before it registers (checks in) with the waiter list. Shorter waits thus
	// need no extra Redis command.
	longWait = time.Second
	// crowdTTL is how long a process remembers that many other processes have waited for long. During that time, it
	// checks in at the waiter list from the start of each wait. Otherwise it would overtake the sleeping processes during
	// the first longWait.
	crowdTTL = 3 * time.Second
	// seniorityTTL is how long a process remembers its waiting time while none of its Acquire calls is waiting. It is
	// long enough that the process keeps its position while its first waiting activity is requeued.
	seniorityTTL = 20 * time.Second
	// A process stops passing wake-ups on to more urgent processes once it has passed on maxPasses of them and has also
	// waited for maxYield. Urgent waiters could otherwise starve it. Both conditions are needed: short activities reach
	// the count too soon, and long activities reach the time too soon, so either one alone would defeat priorities.
	maxPasses = 10
	maxYield  = 30 * time.Second
)

// seniority records how long this process has waited for a lock or limit, and what it knows about the other waiting
// processes. It outlasts Acquire calls that time out or are canceled. Only the Acquire call at the head of the local
// queue uses it, so it needs no mutex.
type seniority struct {
	entry       listEntry
	since       time.Time    // when the process started to wait; reset to zero by a grant or a change of urgency
	yieldsSince time.Time    // the time from which maxYield is measured; a change of urgency does not reset it
	blocksUntil time.Time    // until when the process blocks without another check-in
	crowdedAt   time.Time    // when the waiter list last showed many processes and long waits; see crowdTTL
	passes      atomic.Int32 // counts the wake-ups passed on (see maxPasses); atomic, because a canceled wait may still add to it
}

// mustSleep reports whether the process must sleep until its next request instead of blocking in Redis, so that
// releases wake processes that have waited longer. It checks in at the waiter list if that is due.
func (s *seniority) mustSleep(ctx context.Context, m masters, w waiter) bool {
	if w.rank.Level != s.entry.urgency || w.rank.Group != s.entry.group {
		s.leaveList(m, w)
		s.entry.urgency, s.entry.group = w.rank.Level, w.rank.Group
	}
	if s.since.IsZero() {
		s.since = time.Now()
	}
	waited := time.Since(s.since)
	checksIn := waited >= longWait || s.isCrowded() || w.rank.Level > urgency.Default
	if !checksIn || time.Now().Before(s.blocksUntil) {
		return false
	}

	if s.entry.id == "" {
		s.entry.id = newToken()[:8] // short, because each check-in stores the whole list
	}
	reply, err := m.checkIn(ctx, w, s.entry, waited)
	if err == nil {
		s.entry = reply.entry
	}
	if w.rank.OnLongestWait != nil {
		w.rank.OnLongestWait(reply.longestWait)
	}
	// The count omits processes that have not waited long enough to check in. So even at half of maxUnordered, the true
	// number may exceed maxUnordered.
	if reply.processes > maxUnordered/2 && reply.longestWait >= longWait {
		s.crowdedAt = time.Now()
	}
	if reply.processes > maxUnordered && !reply.isNear {
		return true
	}
	s.blocksUntil = time.Now().Add(maxBlock)
	return false
}

// passCounter returns the counter for waiter.passes, or nil if the process has to keep its next wake-up.
func (s *seniority) passCounter() *atomic.Int32 {
	if s.yieldsSince.IsZero() {
		s.yieldsSince = time.Now()
	}
	if s.passes.Load() >= maxPasses && time.Since(s.yieldsSince) >= maxYield {
		return nil
	}
	return &s.passes
}

// reset forgets how long the process has waited, and removes it from the waiter list. It is called after a grant.
func (s *seniority) reset(m masters, w waiter) {
	s.leaveList(m, w)
	s.passes.Store(0)
	s.yieldsSince = time.Time{}
}

// suspend removes an urgent process from the waiter list when its wait has ended without a grant, so that other
// processes stop passing wake-ups to it. The process keeps its seniority for its next wait.
func (s *seniority) suspend(m masters, w waiter) {
	if since := s.since; s.entry.urgency > urgency.Default {
		s.leaveList(m, w)
		s.since = since
	}
}

// leaveList resets the waiting time of the process, and removes its entry from the waiter list. Other processes would
// otherwise keep yielding to that entry until it expires.
func (s *seniority) leaveList(m masters, w waiter) {
	if s.entry.sinceMillis != 0 {
		m.checkOut(w, s.entry)
	}
	s.entry.id = "" // the next entry gets a new id, so that a delayed checkOut cannot remove it
	s.entry.sinceMillis = 0
	s.since = time.Time{}
	s.blocksUntil = time.Time{}
}

// isWorthKeeping reports whether the seniority has any state that would affect the next acquisition.
func (s *seniority) isWorthKeeping() bool { return !s.since.IsZero() || s.isCrowded() }

func (s *seniority) isCrowded() bool { return time.Since(s.crowdedAt) < crowdTTL }
