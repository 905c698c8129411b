package activitytask

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/temporalapi/throttling"
)

// report sends the result of an attempt, unless its time is over. The SDK drops such a result, too, so
// that the server's timeout counts.
//
// The SDK allows 10 s for sending a result. The Clock's requests to Temporal may have used up that time since the
// result was intercepted, so a delayed result is sent with a new timeout.
func report(ctx context.Context, token []byte, intercepted time.Time, send func(context.Context) error) (err error) {
	c := clockOf(token)
	if c == nil {
		return send(ctx)
	}
	if isFirstReport := c.forget(); isFirstReport {
		defer close(c.reported)
	}
	c.mu.Lock()
	late := c.expired
	retries := reportRetries{
		namespace: c.task.namespace, worker: c.worker, deadline: c.endBy(c.granted),
		hasWaited: c.hasWaited() || c.isRequeued || c.requeued > 0, isPaused: c.unpauseWithin != nil,
	}
	c.mu.Unlock()
	defer func() { c.resumeActivity(err == nil && !late) }()
	if retries.hasWaited {
		send = c.server.renewingHeaders(send)
	}
	wasHeldUp := time.Since(intercepted) >= time.Second
	switch {
	case late:
		return nil
	case wasHeldUp, retries.isPaused:
		// Retry here. If the activity is paused, the SDK's own retry would come only after resumeActivity has unpaused it.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
		defer cancel()
		err = retry(ctx, func() error { return send(ctx) })
	default:
		err = send(ctx)
	}
	return retries.run(context.WithoutCancel(ctx), err, send)
}

const (
	// reportTimeout bounds one try to send a report, as in the SDK.
	reportTimeout = 10 * time.Second
	// The delay between two tries doubles from minReportDelay to maxReportDelay.
	minReportDelay = 200 * time.Millisecond
	maxReportDelay = time.Second
)

// reportRetries retries a report for longer than the SDK does. Hundreds of waits can end at the same moment, and their
// reports can then exceed the server's rate limit for more than 10 s. An activity whose report is dropped stays started
// until it times out, although no worker has it.
type reportRetries struct {
	namespace *namespace
	worker    *Worker   // may be nil
	deadline  time.Time // when the server times the attempt out
	hasWaited bool      // the activity has waited in this attempt, or was requeued
	isPaused  bool      // this worker has paused the activity, and has to unpause it after the report
}

// run retries a report whose last try has returned err. If run gives up within the SDK's 10 s, the SDK's retries follow.
func (r reportRetries) run(ctx context.Context, err error, send func(context.Context) error) error {
	for delay := minReportDelay; err != nil && r.continueAfter(err); delay = min(2*delay, maxReportDelay) {
		r.namespace.noteWaiter()
		backoff.Sleep(ctx, backoff.Jitter(delay))
		try, cancel := context.WithTimeout(ctx, reportTimeout)
		err = send(try)
		cancel()
	}
	return err
}

func (r reportRetries) continueAfter(err error) bool {
	switch {
	// An attempt that has not waited is left to the SDK, unless its report has to compete with the requests of waiters.
	case !r.hasWaited && !r.namespace.hasThrottledWaiters():
		return false
	case time.Now().After(r.deadline):
		return false
	// Delay a stop only while the server responds. A paused activity would stay paused if the process exited meanwhile.
	case r.worker.isStopping():
		return throttling.IsBusy(err) && !r.isPaused
	case isUnauthenticated(err):
		return r.hasWaited // only then does a retry get a new token
	}
	return throttling.IsBusy(err) || codeOf(err) == codes.Unavailable || codeOf(err) == codes.DeadlineExceeded
}
