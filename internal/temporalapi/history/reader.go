package history

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/api/workflowservice/v1"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/temporalapi/throttling"
)

// Reader reads how the runs of one worker have ended. The server's rate limit delays a read, but does not fail it. A Reader
// is safe for concurrent use.
type Reader struct {
	// The server throttles descriptions long before it throttles histories, so each kind waits separately.
	histories, descriptions backlog
}

// backlog has the requests of one kind that the rate limit has delayed.
type backlog struct {
	delayed  atomic.Int64  // how many reads are waiting for the rate limit
	retrying chan struct{} // has an element for each delayed read that is making requests
}

const (
	// readTimeout bounds CloseEvent, apart from the time for which the rate limit delays it.
	readTimeout = 20 * time.Second
	// describeTimeout bounds a request of HasClosed.
	describeTimeout = 5 * time.Second
	// firstPause is the time before a request is repeated. It doubles without a limit, since the server may be busy.
	firstPause = 50 * time.Millisecond
	// minPauseBeforeRead gives the worker time to report the run's last workflow task, so that one plain read is enough.
	minPauseBeforeRead = 250 * time.Millisecond

	// maxDelayed bounds the memory of delayed reads. Each keeps a goroutine and the info of its run.
	maxDelayed = 10_000
	// maxRetrying is how many delayed reads are retried concurrently, each about once a second. The others wait in order.
	maxRetrying = 8
)

// NewReader returns a Reader.
func NewReader() *Reader {
	return &Reader{
		histories:    backlog{retrying: make(chan struct{}, maxRetrying)},
		descriptions: backlog{retrying: make(chan struct{}, maxRetrying)},
	}
}

// CloseEvent returns the event that closed the history of a run. If the run is open, it waits for its end. It repeats
// requests that fail, for 20 s or until ctx is done.
func (r *Reader) CloseEvent(ctx context.Context, server workflowservice.WorkflowServiceClient, run Run) (*historypb.HistoryEvent, error) {
	var closing *historypb.HistoryEvent
	request := func(timeout time.Duration, isLongPoll bool) (err error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		closing, err = requestCloseEvent(ctx, server, run, isLongPoll)
		return err
	}
	giveUp := time.Now().Add(readTimeout)
	for pause := firstPause; ; pause *= 2 {
		err := request(time.Until(giveUp), true)
		// A busy server rejects long polls first, for as long as any task queue has a backlog. A plain read ranks higher.
		if throttling.IsBusy(err) && backoff.Sleep(ctx, minPauseBeforeRead) {
			asked := time.Now()
			err = r.histories.untilAccepted(ctx, func() error { return request(readTimeout, false) })
			giveUp = giveUp.Add(time.Since(asked))
		}
		if closing != nil {
			return closing, nil
		}
		if time.Until(giveUp) <= pause || !backoff.Sleep(ctx, pause) {
			return nil, cmp.Or(err, ctx.Err(), context.DeadlineExceeded)
		}
	}
}

// HasClosed reports whether a run is known to have closed. It repeats its request only if that is throttled.
func (r *Reader) HasClosed(ctx context.Context, server workflowservice.WorkflowServiceClient, run Run) bool {
	var closedAt time.Time
	_ = r.descriptions.untilAccepted(ctx, func() (err error) { // after an error, closedAt is zero
		ctx, cancel := context.WithTimeout(ctx, describeTimeout)
		defer cancel()
		closedAt, err = CloseTime(ctx, server, run)
		return err
	})
	return !closedAt.IsZero()
}

// untilAccepted makes a request, and repeats it for as long as it is throttled and ctx is not done.
func (b *backlog) untilAccepted(ctx context.Context, request func() error) error {
	err := request()
	if !throttling.IsThrottled(err) {
		return err
	}
	defer b.delayed.Add(-1)
	if b.delayed.Add(1) > maxDelayed {
		return fmt.Errorf("%d final events are already waiting for Temporal's rate limit; raise that limit: %w", maxDelayed, err)
	}
	select {
	case b.retrying <- struct{}{}:
		defer func() { <-b.retrying }()
	case <-ctx.Done():
		return err
	}
	for {
		if err := request(); !throttling.IsThrottled(err) || !backoff.Sleep(ctx, backoff.Jitter(time.Second)) {
			return err
		}
	}
}
