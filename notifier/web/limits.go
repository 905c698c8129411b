package web

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/screen/view"
)

const (
	// limitsEvery is the shortest pause between two reads of the limits. Each read scans the keys of the lock masters.
	limitsEvery = 2 * time.Second
	// limitsTimeout bounds the query to Redis, and backlogTimeout those to Temporal.
	limitsTimeout  = 10 * time.Second
	backlogTimeout = 3 * time.Second
	// limitsExpireAfter is how long a reading may be overdue, because nobody looked, and still be shown.
	limitsExpireAfter = 10 * time.Second
)

// limitStatus is a limit whose Waiters and OldestWait include Temporal's backlog, if hasBacklog.
type limitStatus struct {
	limits.Status
	hasBacklog bool
}

// limitsReading is the result of one read. It is immutable.
type limitsReading struct {
	at     time.Time // zero: there is none yet
	limits []limitStatus
	failed bool
}

// limitReader reads the limits for all visitors, and only while there are some. It is safe for concurrent use.
type limitReader struct {
	list      func(context.Context) ([]limits.Status, error) // nil: the page has no limits
	temporal  *view.TrackedSource                            // may be nil
	namespace string                                         // "" if unknown

	mu       sync.Mutex
	last     limitsReading
	due      time.Time
	inFlight bool
}

// latest returns the last reading without blocking, and starts the next one if it is due.
func (r *limitReader) latest() limitsReading {
	if r.list == nil {
		return limitsReading{at: time.Now()}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if overdue := time.Since(r.due); overdue >= 0 && !r.inFlight {
		if overdue > limitsExpireAfter {
			r.last = limitsReading{}
		}
		r.inFlight = true
		go r.refresh()
	}
	return r.last
}

func (r *limitReader) refresh() {
	ctx, cancel := context.WithTimeout(context.Background(), limitsTimeout)
	defer cancel()
	started := time.Now()
	all, err := r.list(ctx)
	reading := limitsReading{at: time.Now(), failed: err != nil} // the error may name keys and addresses
	pause := limitsEvery
	if err == nil {
		pause = max(pause, pauseFactor*time.Since(started))
		reading.limits = r.withBacklogs(all)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.last, r.due, r.inFlight = reading, time.Now().Add(pause), false
}

// withBacklogs adds Temporal's backlog to the limits of task queues, where Temporal responds.
func (r *limitReader) withBacklogs(all []limits.Status) []limitStatus {
	ctx, cancel := context.WithTimeout(context.Background(), backlogTimeout)
	defer cancel()
	statuses := make([]limitStatus, len(all))
	for i, limit := range all {
		s := &statuses[i]
		s.Status = limit
		if limit.Kind != limits.Queue || r.temporal == nil || r.namespace == "" {
			continue
		}
		if count, age, err := r.temporal.Backlog(ctx, r.namespace, limit.Name); err == nil {
			s.hasBacklog = true
			s.Waiters += count
			s.OldestWait = max(s.OldestWait, age)
		}
	}
	return statuses
}

const (
	// idlePermitAge is the age below which the permit of a task queue may be that of an idle worker's poll.
	idlePermitAge = 2 * time.Second
	// longQueue is the wait from which a limit with free permits is reported all the same. Short activities leave
	// permits free for moments, and the workers may lack slots.
	longQueue = 10 * time.Second
)

// The values of limitRow.State. limits.js has their words.
const (
	stateFull   = "full"
	stateQueued = "queued"
)

// state returns why activities wait for the limit: a limits.Reason, stateFull or stateQueued. It is "" if they do not.
func (s *limitStatus) state() string {
	isYoung := func(h limits.Holder) bool { return h.Age < idlePermitAge }
	mayBeIdle := s.Kind == limits.Queue && s.Waiters == 0 && slices.ContainsFunc(s.Holders, isYoung)
	switch {
	case s.Reason != limits.Open:
		return string(s.Reason)
	case len(s.Holders) >= max(s.Effective.Concurrency, 1) && !mayBeIdle:
		return stateFull
	case s.Waiters > 0 && s.OldestWait >= longQueue:
		return stateQueued
	}
	return ""
}
