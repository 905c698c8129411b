package holdsweep

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
)

// ledger records, for one worker, what Temporal has reported about each hold and when to query again. It does no I/O,
// and is safe for concurrent use.
type ledger struct {
	mu      sync.Mutex
	holders map[string]*holder // by token
}

// holder is what one worker knows about a hold: the note that workers share, and its own timestamps.
type holder struct {
	note
	seenAt  time.Time // when the ledger last used this entry
	retryAt time.Time // this worker sends no query before this time; set when a query starts, and cleared if it succeeds
	warned  bool
}

// due merges the notes of other workers, and returns the holders that have to be checked, the most overdue first.
func (l *ledger) due(holders []hold.Holder, sharedNotes string) (due []hold.Holder) {
	var shared map[string]note
	_ = json.Unmarshal([]byte(sharedNotes), &shared) // if the shared notes are unreadable, use only this worker's notes

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range holders {
		known := l.entry(h)
		known.merge(shared[h.Token])
		if h.IsStray || !time.Now().Before(known.dueAt()) {
			due = append(due, h)
		}
	}
	slices.SortStableFunc(due, func(a, b hold.Holder) int { return l.entry(a).dueAt().Compare(l.entry(b).dueAt()) })
	return due
}

// notes returns this worker's notes about the holders as JSON, to be shared with other workers.
func (l *ledger) notes(holders []hold.Holder) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	notes := make(map[string]note, len(holders))
	for _, h := range holders {
		notes[h.Token] = l.entry(h).note
	}
	text, _ := json.Marshal(notes) // after an error there is nothing to share
	return string(text)
}

// beginRequest reports whether this worker may query Temporal about a holder now, and if so records the start of the
// query. It returns false after a recent failure, and while an overlapping sweep has a query in flight.
func (l *ledger) beginRequest(h hold.Holder) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.entry(h)
	if time.Now().Before(known.retryAt) {
		return false
	}
	known.retryAt = time.Now().Add(askEvery)
	return true
}

// endRequest records the outcome of a request, and reports whether the hold may be freed now.
func (l *ledger) endRequest(h hold.Holder, run runState, err error) (mayFree bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.entry(h)
	if err != nil {
		sentAt := known.retryAt.Add(-askEvery)
		known.recordFailure(sentAt)
		return false
	}
	known.retryAt = time.Time{}
	return known.recordAnswer(run)
}

// isFirstWarning returns true once for each holder.
func (l *ledger) isFirstWarning(h hold.Holder) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.entry(h)
	isFirst := !known.warned
	known.warned = true
	return isFirst
}

// prune forgets the holders that no sweep has found for forgetAfter.
func (l *ledger) prune() {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.holders, func(_ string, h *holder) bool { return time.Since(h.seenAt) > forgetAfter })
}

// entry returns the entry of a holder, which it creates if necessary. The caller holds the mutex.
func (l *ledger) entry(h hold.Holder) *holder {
	known := l.holders[h.Token]
	if known == nil {
		known = new(holder)
		l.holders[h.Token] = known
	}
	known.seenAt = time.Now()
	return known
}
