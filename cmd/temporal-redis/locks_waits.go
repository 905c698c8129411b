package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/deadlock"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
)

// waitReader reads which locks and limits the pending activities of workflows need. It is safe for concurrent use.
//
// Status events show cheaply which activities do not wait. For the others it reads the plugin's header in the history:
// events may be off or deleted, and do not show whether an activity is inside a hold or in a coroutine beside it.
type waitReader struct {
	temporal workflowservice.WorkflowServiceClient
	events   *notifier.Hub
	children *semaphore.Weighted // that are being read, of all runs: the workers share the namespace's rate limit

	lacksEvents atomic.Bool // the main Redis is unavailable or denies them
}

func newWaitReader(temporal workflowservice.WorkflowServiceClient, events *notifier.Hub) *waitReader {
	return &waitReader{temporal: temporal, events: events, children: semaphore.NewWeighted(concurrentRequests)}
}

// activityWait is a lock or limit that a pending activity needs.
type activityWait struct {
	deadlock.Wait
	inside []headerHold // the holds around the activity
}

// delays reports whether the release of a hold comes only after the wait. For a child workflow, that is an assumption.
func (w activityWait) delays(h locking.Held) bool {
	return w.Child != "" || slices.ContainsFunc(w.inside, func(around headerHold) bool {
		return around.Name == h.Resource && around.Grant.Permit == h.Place
	})
}

// ofFamily returns the waits of a run and of its open descendants. eventsID is the id under which the run publishes.
func (r *waitReader) ofFamily(ctx context.Context, run runState, eventsID string) ([]activityWait, error) {
	waits, err := r.ofRun(ctx, run, eventsID)
	for generation := run.children; err == nil && len(generation) > 0; {
		children, theirWaits := make([]runState, len(generation)), make([][]activityWait, len(generation))
		requests, ctx := errgroup.WithContext(ctx)
		requests.SetLimit(concurrentRequests)
		for i, id := range generation {
			requests.Go(func() (err error) {
				children[i], theirWaits[i], err = r.ofChild(ctx, history.Run{Namespace: run.Namespace, WorkflowID: id})
				return err
			})
		}
		err = requests.Wait()
		waits = append(waits, slices.Concat(theirWaits...)...)
		generation = nil
		for _, child := range children {
			generation = append(generation, child.children...)
		}
	}
	return waits, err
}

// ofChild returns the state and the waits of a child. run has no run id, because the child may have continued as new.
func (r *waitReader) ofChild(ctx context.Context, run history.Run) (runState, []activityWait, error) {
	if err := r.children.Acquire(ctx, 1); err != nil {
		return runState{}, nil, err
	}
	defer r.children.Release(1)
	child, err := describeRun(ctx, r.temporal, run)
	if _, isGone := errors.AsType[*serviceerror.NotFound](err); isGone {
		return runState{}, nil, nil
	} else if err != nil {
		return runState{}, nil, fmt.Errorf("look up the workflow %s: %w", run.WorkflowID, err)
	}
	waits, err := r.ofRun(ctx, child, run.WorkflowID)
	for i := range waits {
		waits[i].Child = run.WorkflowID
	}
	return child, waits, err
}

// ofRun returns the waits of a run's own activities. It reads the history backwards, until it has seen all that may wait.
func (r *waitReader) ofRun(ctx context.Context, run runState, eventsID string) (waits []activityWait, _ error) {
	mayWait := r.mayWait(ctx, run, eventsID)
	request := &workflowservice.GetWorkflowExecutionHistoryReverseRequest{
		Namespace: run.Namespace, Execution: &commonpb.WorkflowExecution{WorkflowId: run.WorkflowID, RunId: run.RunID},
	}
	for hasMore := true; hasMore && len(mayWait) > 0; {
		page, err := r.temporal.GetWorkflowExecutionHistoryReverse(ctx, request)
		if err != nil {
			return nil, fmt.Errorf("read the history of the workflow %s: %w", run.WorkflowID, err)
		}
		for _, event := range page.GetHistory().GetEvents() {
			scheduled := event.GetActivityTaskScheduledEventAttributes()
			if published, isWanted := mayWait[scheduled.GetActivityId()]; isWanted {
				delete(mayWait, scheduled.GetActivityId())
				waits = append(waits, waitsIn(scheduled.GetHeader(), published)...)
			}
		}
		request.NextPageToken = page.GetNextPageToken()
		hasMore = len(request.NextPageToken) > 0
	}
	return waits, nil
}

// mayWait returns the ids of the pending activities, except for those whose status shows that they do not wait for a
// lock or limit. Each has the wait that its status names, or nil.
func (r *waitReader) mayWait(ctx context.Context, run runState, eventsID string) map[string]*notifier.Wait {
	var states []notifier.Event
	if len(run.activities) > 0 && !r.lacksEvents.Load() {
		var err error
		if states, err = r.events.States(ctx, eventsID); err != nil {
			r.lacksEvents.Store(true)
		}
	}
	last := make(map[string]notifier.Event)
	for _, ev := range states {
		if ev.Kind == notifier.KindStatus && ev.RunID == run.RunID && !ev.Final {
			last[ev.ActivityID] = ev
		}
	}
	activities := make(map[string]*notifier.Wait)
	for _, id := range run.activities {
		ev, isKnown := last[id]
		if !isKnown || (notifier.State{Status: ev.Status, Reason: ev.Reason}).Blocked() {
			activities[id] = ev.Wait
		}
	}
	return activities
}

// callHeader is the part of the plugin's header (interceptors/header.go) that names locks, limits and holds. Histories
// have that JSON, so it never changes.
type callHeader struct {
	Named struct {
		Locks  []string
		Limits []struct {
			Name   string
			Places int
		}
	}
	// Holds are around the workflow's own activities, and Around is around one that acquires a nested hold.
	Holds, Around struct{ Inside []headerHold }
}

type headerHold struct {
	Name  string
	Grant hold.Grant
}

// waitsIn returns all that an activity needs. published may be nil; only it has the locks that a policy derives.
func waitsIn(header *commonpb.Header, published *notifier.Wait) (waits []activityWait) {
	var call callHeader
	if json.Unmarshal(header.GetFields()[activitytask.HeaderKey].GetData(), &call) != nil {
		return nil
	}
	inside := slices.Concat(call.Holds.Inside, call.Around.Inside)
	add := func(resource string, permits int) {
		name := deadlock.Name{Resource: resource, IsLimit: permits > 0}
		waits = append(waits, activityWait{Wait: deadlock.Wait{Name: name, Permits: permits, Highest: permits}, inside: inside})
	}
	for _, lock := range call.Named.Locks {
		add(lock, 0)
	}
	for _, limit := range call.Named.Limits {
		add(limit.Name, limit.Places)
	}
	if published != nil && published.Places == 0 {
		add(published.Lock, 0)
	}
	return waits
}
