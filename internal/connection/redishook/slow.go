package redishook

import (
	"context"
	"log/slog"
	"regexp"
	"sync"
	"time"
)

// warnEvery is the shortest time between two warnings of a client. Without it, a stalled Redis would cause a warning
// for every operation in flight.
const warnEvery = time.Minute

// blocking matches commands that wait on the server, like BLPOP and BZPOPMIN. They never count as slow.
var blocking = regexp.MustCompile("^(b[lrz].*(pop|move).*|xread.*|wait|[ps]?subscribe)$")

// slowLog warns of the slow operations of one client.
type slowLog struct {
	log       *slog.Logger
	threshold time.Duration // the duration at which an operation counts as slow; if negative, none does

	mu       sync.Mutex
	warnedAt time.Time
	unlogged int // slow operations since warnedAt
}

// warnIfSlow logs a warning if an operation was slow, at most once in warnEvery. The warning includes the number of
// slow operations that were not logged since the previous warning.
func (s *slowLog) warnIfSlow(ctx context.Context, op string, took time.Duration) {
	if s.threshold < 0 || took < s.threshold || blocking.MatchString(op) {
		return
	}

	s.mu.Lock()
	if time.Since(s.warnedAt) < warnEvery {
		s.unlogged++
		s.mu.Unlock()
		return
	}
	others := s.unlogged
	s.unlogged = 0
	s.warnedAt = time.Now()
	s.mu.Unlock()
	s.log.WarnContext(ctx, "slow Redis operation", "op", op, "duration", took, "others_since_last_warning", others)
}
