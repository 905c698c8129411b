// Package throttling finds out whether a Temporal namespace is at its rate limit.
//
// At that limit, the server ranks requests by their kind, and each rank gets what the ranks above it leave over:
//
//  1. starts of workflows, heartbeats and completions
//  2. updates of an activity's options, pauses, and plain reads of a history
//  3. descriptions, and reports of failures and cancellations
//  4. polls for tasks
//  5. long polls for a history
//
// That slows an ordinary worker down, because it gets fewer tasks. But an activity that waits in a worker has been polled
// already, and its requests rank above polls. So the plugin has to slow itself down.
package throttling

import (
	"errors"
	"sync"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
)

// IsThrottled reports whether a rate limit has rejected a request, before anything was executed.
func IsThrottled(err error) bool {
	cause := causeOf(err)
	return cause == enumspb.RESOURCE_EXHAUSTED_CAUSE_RPS_LIMIT ||
		cause == enumspb.RESOURCE_EXHAUSTED_CAUSE_APS_LIMIT || // Temporal Cloud's limit of Actions
		cause == enumspb.RESOURCE_EXHAUSTED_CAUSE_OPS_LIMIT // Temporal Cloud's limit of operations
}

// IsBusy reports whether the server has responded that it is at any of its limits. It is false for a message that is too
// large, which has the same gRPC code.
func IsBusy(err error) bool { return causeOf(err) != enumspb.RESOURCE_EXHAUSTED_CAUSE_UNSPECIFIED }

func causeOf(err error) enumspb.ResourceExhaustedCause {
	if exhausted, ok := errors.AsType[*serviceerror.ResourceExhausted](serviceerror.FromStatus(serviceerror.ToStatus(err))); ok {
		return exhausted.Cause
	}
	return enumspb.RESOURCE_EXHAUSTED_CAUSE_UNSPECIFIED
}

const (
	// briefFor is how long one rejection is remembered. All rejections in the first briefFor of a period count as one.
	briefFor = 10 * time.Second
	// lastingFor is the most to which later rejections add up. A waiting activity makes most of its requests once a
	// minute, so a shorter time without rejections does not show that the limit has room.
	lastingFor = 90 * time.Second
	// relapseWithin is how soon after the end of a period a rejection continues that period. Such a rejection shows that
	// the worker has only stayed below the limit because it had slowed down.
	relapseWithin = 20 * time.Second
)

// Period is the time in which a namespace counts as throttled. For example, rejections from second 0 to second 3 give a
// period that ends at second 13. Four more rejections at second 15 extend it to second 55.
//
// The zero value is ready for use, and safe for concurrent use.
type Period struct {
	mu         sync.Mutex
	start, end time.Time
}

// NoteThrottled starts or extends the period.
func (p *Period) NoteThrottled() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.After(p.end.Add(relapseWithin)) {
		p.start = now
	}
	left := briefFor
	if now.Sub(p.start) >= briefFor {
		left += max(p.end.Sub(now), 0)
	}
	p.end = now.Add(min(left, lastingFor))
}

// Current returns when the last period has started, and whether it still lasts.
func (p *Period) Current() (start time.Time, lasts bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.start, time.Now().Before(p.end)
}
