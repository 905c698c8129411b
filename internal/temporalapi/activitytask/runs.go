package activitytask

import (
	"context"
	"math"
	"sync"
	"time"

	"go.temporal.io/api/workflowservice/v1"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
)

// Runs finds out when runs of workflows close. It makes one request for each run in a round, however many activities
// the run has. The zero value is ready for use, and safe for concurrent use.
type Runs struct {
	mu      sync.Mutex
	watched map[history.Run]*watchedRun
}

type watchedRun struct {
	watchers int // Runs.mu guards it

	closed context.Context // done when the run has closed
	stop   func()          // stops the requests
}

// afterClose calls f on its own goroutine when a run has closed, unless stop is called first. Call stop once.
func (r *Runs) afterClose(service workflowservice.WorkflowServiceClient, run history.Run, f func()) (stop func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.watched == nil {
		r.watched = make(map[history.Run]*watchedRun)
	}
	watched := r.watched[run]
	if watched == nil {
		watched = watchRun(service, run)
		r.watched[run] = watched
	}
	watched.watchers++
	stopWaiting := context.AfterFunc(watched.closed, f)

	return func() {
		stopWaiting()
		r.mu.Lock()
		defer r.mu.Unlock()
		watched.watchers--
		if watched.watchers == 0 {
			watched.stop()
			delete(r.watched, run)
		}
	}
}

func watchRun(service workflowservice.WorkflowServiceClient, run history.Run) *watchedRun {
	closed, onClose := context.WithCancel(context.Background())
	hasClosed := func(ctx context.Context) bool {
		hasClosed, _ := history.HasClosed(ctx, service, run) // after an error, the next round asks again
		return hasClosed
	}
	return &watchedRun{closed: closed, stop: poll(everyRound, hasClosed, onClose)}
}

// round is the longest time between two queries about the same run or attempt.
const round = 25 * time.Second

func everyRound() time.Duration { return round }

// poll calls holds after each interval, and f once that is true, unless stop is called first. It needs no goroutine
// during the intervals.
func poll(interval func() time.Duration, holds func(context.Context) bool, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	holdsNow := func() bool {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return holds(ctx)
	}
	var timer *time.Timer
	timer = time.AfterFunc(math.MaxInt64, func() { // it must not fire before it is assigned
		switch {
		case ctx.Err() != nil:
		case holdsNow():
			f()
		default:
			timer.Reset(interval())
		}
	})
	timer.Reset(interval())
	return func() {
		timer.Stop()
		cancel()
	}
}
