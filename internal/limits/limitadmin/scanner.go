package limitadmin

import (
	"context"
	"sync"
	"time"
)

const (
	// scanPauseFactor is the pause after a scan, as a multiple of its duration: 200 s after a scan of 20 s.
	scanPauseFactor = 10
	// The pause after a failed scan is also at least a backoff, which doubles from minScanBackoff to maxScanBackoff.
	minScanBackoff = 4 * time.Second
	maxScanBackoff = time.Minute
	// maxScanOverdue is how long the last result stays current after the next scan was due. Scans start only on
	// request, so a scan becomes overdue while nobody lists the limits.
	maxScanOverdue = time.Minute
)

// Scanner runs the scans for previews in the background, one at a time and with pauses. The zero value is ready to use.
// It is safe for concurrent use.
type Scanner struct {
	mu        sync.Mutex
	latest    *scan
	isRunning bool
	due       time.Time
	backoff   time.Duration // 0 after a success
	permits   []Permit      // the result of the last successful scan
	isCurrent bool          // false if a later scan has failed, or was overdue by more than maxScanOverdue
}

// startIfDue returns the latest scan, and whether this call has started it. The scan outlives ctx.
func (s *Scanner) startIfDue(ctx context.Context, find func(context.Context) ([]Permit, error)) (latest *scan, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	overdue := time.Since(s.due)
	if s.isRunning || overdue < 0 {
		return s.latest, false
	}
	if overdue > maxScanOverdue {
		s.isCurrent = false
	}
	s.isRunning = true
	s.latest = &scan{done: make(chan struct{})}
	go s.run(context.WithoutCancel(ctx), s.latest, find) // closing the lock manager interrupts find
	return s.latest, true
}

func (s *Scanner) run(ctx context.Context, current *scan, find func(context.Context) ([]Permit, error)) {
	defer close(current.done)
	started := time.Now()
	current.permits, current.err = find(ctx)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.isRunning = false
	s.isCurrent = current.err == nil
	if current.err == nil {
		s.permits = current.permits
		s.backoff = 0
	} else {
		s.backoff = min(max(2*s.backoff, minScanBackoff), maxScanBackoff)
	}
	pause := max(scanPauseFactor*time.Since(started), s.backoff)
	s.due = time.Now().Add(pause)
}

// lastResult returns the permits of the last successful scan, which the caller must not change.
func (s *Scanner) lastResult() (permits []Permit, isCurrent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.permits, s.isCurrent
}

// scan is one scan of the lock masters. Its results are set when done is closed.
type scan struct {
	done    chan struct{}
	permits []Permit
	err     error
}

func (s *scan) await(ctx context.Context) error {
	select {
	case <-s.done:
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *scan) succeedsWithin(ctx context.Context, wait time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return s.await(ctx) == nil
}

func (s *scan) hasFailed() bool {
	select {
	case <-s.done:
		return s.err != nil
	default:
		return false
	}
}
