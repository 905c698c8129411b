package locks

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
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/deadlock"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// holdInspector queries Temporal about the workflows that have holds.
type holdInspector struct {
	temporal workflowservice.WorkflowServiceClient
	plugin   *worker.Plugin
	timeout  time.Duration // limits the search for deadlocks
}

// holdFindings is the result of holdInspector.inspect.
type holdFindings struct {
	runs      map[string]runState // the runs that have a hold, by run id
	deadlocks []deadlock.Group
	lookupErr error // the first error of Temporal; the other lookups have continued
}

// inspect looks up the runs of holds, and searches for deadlocks. If Redis fails, it returns that error together with
// what it has found. Errors of Temporal are in holdFindings.lookupErr.
func (i holdInspector) inspect(ctx context.Context, held []locking.Held, reports []limitadmin.Status) (holdFindings, error) {
	events, err := i.plugin.Subscriber(ctx)
	if err != nil {
		return holdFindings{}, err
	}
	runs, redisErr := i.runsOf(ctx, highestHolds(held))
	states, describeErr := i.describeRuns(ctx, runs)

	reader := newWaitReader(i.temporal, events)
	reader.lacksEvents.Store(len(reports) == 0) // without reports, Redis is probably unavailable, so do not wait for it again
	ctx, cancel := context.WithTimeout(ctx, i.timeout)
	defer cancel()
	deadlocks, searchErr := findDeadlocks(ctx, reader, held, reports, states)
	if searchErr != nil && cli.IsPastDeadline(ctx) {
		searchErr = errors.New("the search for deadlocks needs a longer --timeout")
	}
	return holdFindings{runs: states, deadlocks: deadlocks, lookupErr: cmp.Or(describeErr, searchErr)}, redisErr
}

// highestHolds returns the locks and limits on which workflows have holds. Each limit maps to the highest permit number
// that a workflow holds, and each lock maps to 0.
func highestHolds(held []locking.Held) map[deadlock.Name]int {
	highest := make(map[deadlock.Name]int)
	for _, h := range held {
		if name := nameOf(h); h.RunID != "" {
			highest[name] = max(highest[name], h.Place)
		}
	}
	return highest
}

// runsOf returns the runs that have holds, with Temporal's workflow ids. A locking.Held has only the id under which
// events are published, which may differ.
func (i holdInspector) runsOf(ctx context.Context, highest map[deadlock.Name]int) (runs []history.Run, _ error) {
	manager, err := i.plugin.Locks(ctx)
	if err != nil {
		return nil, err
	}
	store := private.Of(manager)
	var mu sync.Mutex
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	var requests errgroup.Group
	requests.SetLimit(cli.ConcurrentRequests)
	for held, permits := range highest {
		requests.Go(func() error {
			if err := context.Cause(ctx); err != nil { // Holders does not notice a cancellation
				return err
			}
			holders, err := store.Holders(ctx, held.Resource, permits)
			if errors.Is(err, locking.ErrUnavailable) {
				giveUp(err) // otherwise each further name would wait for the unresponsive server again
			}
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
// up only if Temporal responds to no lookup for reportsTimeout.
func (i holdInspector) describeRuns(ctx context.Context, runs []history.Run) (map[string]runState, error) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	silence := time.AfterFunc(reportsTimeout, func() { giveUp(context.DeadlineExceeded) })
	defer silence.Stop()
	var mu sync.Mutex
	states := make(map[string]runState)
	var requests errgroup.Group
	requests.SetLimit(cli.ConcurrentRequests)
	for _, run := range runs {
		requests.Go(func() error {
			state, err := describeRun(ctx, i.temporal, run)
			mu.Lock()
			defer mu.Unlock()
			if _, isDown := errors.AsType[*serviceerror.Unavailable](err); !isDown {
				silence.Reset(reportsTimeout)
			}
			if err != nil {
				return fmt.Errorf("look up the workflow %s: %w", run.WorkflowID, cmp.Or(context.Cause(ctx), err))
			}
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
	runsCode   bool     // a workflow task is pending and has not failed, as happens between two activities
	activities []string // the ids of the pending activities that are neither canceled nor paused
	children   []string // the workflow ids of the children that have started and are open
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
	state.runsCode = described.GetPendingWorkflowTask().GetAttempt() == 1
	for _, activity := range described.GetPendingActivities() {
		if strings.HasPrefix(activity.GetActivityType().GetName(), "internalSession") {
			continue // a session's own activity stays open for the whole session, so it is no sign of work
		}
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

// markClosed sets Holder to "closed-workflow" for each hold whose run has closed. It also returns a line of text for
// each such hold, because the table shows only one holder of each limit.
func (f holdFindings) markClosed(held []locking.Held, releaseCommandFor func(name string, permit int) string) string {
	var notes strings.Builder
	for i, h := range held {
		if !f.runs[h.RunID].isClosed {
			continue
		}
		held[i].Holder = "closed-workflow"
		release := releaseCommandFor(h.Resource, h.Place)
		fmt.Fprintf(&notes, "%s has closed; a waiter frees its hold, or: %s\n", cli.Quoted(h.Owner.WorkflowID), release)
	}
	return notes.String()
}
