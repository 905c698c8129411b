// Package redislog redirects the lines that go-redis writes about our commands from standard error into our own
// log, once for each outage.
//
// go-redis has one logger for the whole process, and gives it the command's context. This package sets that logger
// before main starts, so a redis.SetLogger in or after main replaces it. A redis.SetLogger call in another package's
// init function may run earlier, and its logger is then replaced. Lines about the program's other clients still go to
// standard error.
package redislog

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

func init() {
	redis.SetLogger(router{others: log.New(os.Stderr, "redis: ", log.LstdFlags|log.Lshortfile)})
}

// quietFor is how long go-redis must have logged nothing for its next message to count as the start of a new outage.
const quietFor = time.Minute

// Sink receives the log messages of go-redis about one client. It is safe for concurrent use.
type Sink struct {
	Log *slog.Logger

	mu     sync.Mutex
	lastAt time.Time
}

type sinkKey struct{}

// NewContext returns a context for Redis commands. Messages that go-redis logs about those commands go to sink.
func NewContext(ctx context.Context, sink *Sink) context.Context {
	return context.WithValue(ctx, sinkKey{}, sink)
}

// Discard returns a context for Redis commands. Messages that go-redis logs about those commands are dropped.
func Discard(ctx context.Context) context.Context { return NewContext(ctx, nil) }

// write logs the first line of an outage.
func (s *Sink) write(ctx context.Context, format string, args ...any) {
	s.mu.Lock()
	first := time.Since(s.lastAt) > quietFor
	s.lastAt = time.Now()
	s.mu.Unlock()
	if first {
		s.Log.InfoContext(ctx, "go-redis reported an error", "op", "client", "text", rediserr.Text(fmt.Errorf(format, args...)))
	}
}

// router is installed as the logger of go-redis. It sends each message to the Sink in its context, or else to standard
// error.
type router struct{ others *log.Logger }

// Printf implements the interface of redis.SetLogger.
func (r router) Printf(ctx context.Context, format string, args ...any) {
	var sink *Sink
	ours := false
	if ctx != nil {
		sink, ours = ctx.Value(sinkKey{}).(*Sink)
	}
	switch {
	case !ours:
		const callerInGoRedis = 3
		_ = r.others.Output(callerInGoRedis, fmt.Sprintf(format, args...))
	case sink != nil: // the sink is nil if the context is from Discard
		sink.write(ctx, format, args...)
	}
}
