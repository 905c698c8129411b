package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/deadlock"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// queryTemporal returns the runs that have a hold, by their ids, and their deadlocks, if the flags name a Temporal server.
// With an error, it returns what it has found.
func (c *locksCommand) queryTemporal(
	ctx context.Context, s streams, env lookup, held []locking.Held, reports []limits.Status,
) (states map[string]runState, deadlocks []deadlock.Group, _ error) {
	highest := highestHolds(held)
	if len(highest) == 0 || (c.temporalAddress == "" && c.temporalProfile == "") {
		return nil, nil, nil
	}
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	options, err := c.temporalOptions(env)
	if err != nil {
		return nil, nil, err
	}
	temporal, err := newTemporalClient(ctx, options)
	if err != nil {
		return nil, nil, err
	}

	var ofLookup, ofSearch error // errors of Temporal, which would be mistaken for those of Redis
	err = c.withPluginForListing(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		events, err := plugin.Subscriber(ctx)
		if err != nil {
			return err
		}
		runs, err := runsOf(ctx, plugin, highest)
		states, ofLookup = describeRuns(ctx, temporal.WorkflowService(), runs)
		reader := newWaitReader(temporal.WorkflowService(), events)
		reader.lacksEvents.Store(len(reports) == 0) // so that an unavailable Redis is not awaited twice
		searching, cancel := context.WithTimeout(ctx, c.timeout)
		defer cancel()
		deadlocks, ofSearch = findDeadlocks(searching, reader, held, reports, states)
		if ofSearch != nil && isPastDeadline(searching) {
			ofSearch = errors.New("the search for deadlocks needs a longer --timeout")
		}
		return err
	})
	return states, deadlocks, cmp.Or(err, ofLookup, ofSearch)
}

// highestHolds returns the highest permit that a workflow holds of each limit, and 0 for each such lock.
func highestHolds(held []locking.Held) map[deadlock.Name]int {
	highest := make(map[deadlock.Name]int)
	for _, h := range held {
		if name := nameOf(h); h.RunID != "" {
			highest[name] = max(highest[name], h.Place)
		}
	}
	return highest
}

// runsOf returns the runs of holds by the names that Temporal has for them. A locking.Held has the id of the events.
func runsOf(ctx context.Context, plugin *worker.Plugin, highest map[deadlock.Name]int) (runs []history.Run, _ error) {
	manager, err := plugin.Locks(ctx)
	if err != nil {
		return nil, err
	}
	store := private.Of(manager)
	var mu sync.Mutex
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(concurrentRequests)
	for held, permits := range highest {
		requests.Go(func() error {
			if err := ctx.Err(); err != nil { // Holders does not notice a cancellation
				return err
			}
			holders, err := store.Holders(ctx, held.Resource, permits)
			mu.Lock()
			defer mu.Unlock()
			for _, h := range holders {
				runs = append(runs, history.Run{Namespace: h.Run.Namespace, WorkflowID: h.Run.WorkflowID, RunID: h.Run.RunID})
			}
			return err
		})
	}
	err = requests.Wait()
	return runs, err
}

// describeRuns returns the states of runs by their ids, and the first error. Thousands of runs take long, so it gives
// up only if no lookup succeeds for reportsTimeout.
func describeRuns(ctx context.Context, temporal workflowservice.WorkflowServiceClient, runs []history.Run) (map[string]runState, error) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	silence := time.AfterFunc(reportsTimeout, func() { giveUp(context.DeadlineExceeded) })
	defer silence.Stop()
	var mu sync.Mutex
	states := make(map[string]runState)
	var requests errgroup.Group
	requests.SetLimit(concurrentRequests)
	for _, run := range runs {
		requests.Go(func() error {
			state, err := describeRun(ctx, temporal, run)
			if err != nil {
				return fmt.Errorf("look up the workflow %s: %w", run.WorkflowID, cmp.Or(context.Cause(ctx), err))
			}
			mu.Lock()
			defer mu.Unlock()
			silence.Reset(reportsTimeout)
			states[run.RunID] = state
			return nil
		})
	}
	return states, requests.Wait()
}

// runState is what Temporal reports about a run. A closed run has no activities and no children.
type runState struct {
	history.Run
	isClosed   bool
	activities []string // the ids of those that are pending, and neither canceled nor paused
	children   []string // the workflow ids of those that have started and are open
}

// describeRun returns the state of a run, or of a workflow's newest run if run has no run id.
func describeRun(ctx context.Context, temporal workflowservice.WorkflowServiceClient, run history.Run) (runState, error) {
	described, err := temporal.DescribeWorkflowExecution(ctx, &workflowservice.DescribeWorkflowExecutionRequest{
		Namespace: run.Namespace, Execution: &commonpb.WorkflowExecution{WorkflowId: run.WorkflowID, RunId: run.RunID},
	})
	info := described.GetWorkflowExecutionInfo()
	run.RunID = info.GetExecution().GetRunId()
	state := runState{Run: run, isClosed: info.GetCloseTime() != nil}
	if state.isClosed {
		return state, nil
	}
	for _, activity := range described.GetPendingActivities() {
		if is := activity.GetState(); is == enumspb.PENDING_ACTIVITY_STATE_SCHEDULED || is == enumspb.PENDING_ACTIVITY_STATE_STARTED {
			state.activities = append(state.activities, activity.GetActivityId())
		}
	}
	for _, child := range described.GetPendingChildren() {
		if child.GetRunId() != "" {
			state.children = append(state.children, child.GetWorkflowId())
		}
	}
	return state, err
}

// markClosed marks the holders whose runs have closed, and returns a line for each, since a limit has only one row.
func (c *locksCommand) markClosed(held []locking.Held, runs map[string]runState) string {
	var notes strings.Builder
	for i, h := range held {
		if !runs[h.RunID].isClosed {
			continue
		}
		held[i].Holder = "closed-workflow"
		release := c.releaseCommandFor(h.Resource, h.Place)
		fmt.Fprintf(&notes, "%s has closed; a waiter frees its hold, or: %s\n", quoted(h.Owner.WorkflowID), release)
	}
	return notes.String()
}
