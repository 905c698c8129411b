package activitytask

import (
	"context"
	"math"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/protobuf/types/known/durationpb"
)

// backoffAfter returns the delay that a retry policy gives after the attempt with this number has failed.
func backoffAfter(policy *commonpb.RetryPolicy, attempt int32) time.Duration {
	const forever = 100 * 365 * 24 * time.Hour
	maximum := policy.GetMaximumInterval().AsDuration()
	if maximum == 0 {
		maximum = forever
	}
	delay := float64(policy.GetInitialInterval().AsDuration()) * math.Pow(policy.GetBackoffCoefficient(), float64(attempt-1))
	return time.Duration(min(delay, float64(maximum)))
}

// correctBackoff gives a failure the backoff that it would have without the attempts that were requeued. The server
// counts those too.
func correctBackoff(report *workflowservice.RespondActivityTaskFailedRequest) {
	c := clockOf(report.GetTaskToken())
	failure := report.GetFailure().GetApplicationFailureInfo()
	if c == nil || failure == nil || failure.GetNonRetryable() || failure.GetNextRetryDelay().AsDuration() > 0 {
		return
	}
	if requeued := c.GivenBack(); requeued > 0 {
		failure.NextRetryDelay = durationpb.New(backoffAfter(c.server.policy.Load(), c.task.attempt-requeued))
	}
}

// Waker returns a function that ends the delay of an attempt that has just been requeued. It gets the time at which
// the activity is due, returns the new one, and does not block.
//
// Any update of an activity's options makes the server replace that delay by the backoff of the retry policy.
func (c *Clock) Waker() func(due time.Time) time.Time {
	s, reported := c.server, c.reported // not the whole clock: thousands of activities may be requeued
	earliest := time.Now().Add(backoffAfter(s.policy.Load(), c.task.attempt+1))
	return func(due time.Time) time.Time {
		if !earliest.Before(due) {
			return due
		}
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
			defer cancel()
			select {
			case <-reported:
				_, _ = s.getOptions(ctx) // an update of no field; if it fails, it returns when it is due
			case <-ctx.Done():
			}
		}()
		return later(earliest, time.Now())
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
