package openworkflows

import (
	"cmp"
	"context"
	"slices"

	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/uses"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// The queries for open runs. Temporal documents "=" for all its visibility stores, and the SQL stores have an index for
// it. A server that cannot pause workflows rejects the second query, so the two cannot be one.
const (
	RunningQuery = "ExecutionStatus = 'Running'"
	pausedQuery  = "ExecutionStatus = 'Paused'"
)

// runsPerTrip bounds a round trip to Redis.
const runsPerTrip = 100

type listedRun = *workflowpb.WorkflowExecutionInfo

// sweepRuns extends the data of all open runs. An error of Redis does not end the sweep, because it may concern only one
// key, or one master of a Cluster.
func (k *Keeper) sweepRuns(ctx context.Context, t turn) (failure error) {
	relister, pacer := k.newRelister(ctx, t), t.newPacer()
	sweep := func(query string) error {
		return eachPage(ctx, pacer, func(token []byte) ([]byte, error) {
			page, err := ask(ctx, t.temporal.ListWorkflowExecutions, &workflowservice.ListWorkflowExecutionsRequest{
				Namespace: t.namespace, Query: query, PageSize: pageSize, NextPageToken: token,
			})
			for runs := range slices.Chunk(page.GetExecutions(), runsPerTrip) {
				failure = cmp.Or(failure, k.keepValues(ctx, runs), k.keepEvents(ctx, runs, relister))
			}
			return page.GetNextPageToken(), err
		})
	}
	if err := sweep(RunningQuery); err != nil {
		return err
	}
	if err := sweep(pausedQuery); err != nil && codeOf(err) != codes.InvalidArgument {
		return err
	}
	relister.finish(ctx)
	return failure
}

// keepValues extends the records of runs, the values in them, and the sessions.
func (k *Keeper) keepValues(ctx context.Context, runs []listedRun) error {
	open := make([]uses.OpenRun, len(runs))
	sessions := make([]uses.Use, len(runs))
	for i, r := range runs {
		run := uses.Run{Workflow: r.GetExecution().GetWorkflowId(), ID: r.GetExecution().GetRunId()}
		open[i] = uses.OpenRun{Run: run, Started: r.GetStartTime().AsTime()}
		sessions[i] = uses.Key(k.Space.Session(redisstate.ExecutionID(run.Workflow, run.ID)), k.TTL)
	}
	needed, err := k.Keep(ctx, open)
	return cmp.Or(err, k.extend(ctx, append(needed, sessions...)))
}

// keepEvents extends the events of runs, and hands the runs that lack a status to the relister.
func (k *Keeper) keepEvents(ctx context.Context, runs []listedRun, relister *relister) error {
	open := make([]notifier.Event, len(runs))
	for i, r := range runs {
		open[i] = notifier.Event{WorkflowID: k.eventID(r.GetExecution().GetWorkflowId()), RunID: r.GetExecution().GetRunId()}
	}
	kept, err := private.Of(k.options.Publisher).Keep(ctx, open)
	if err != nil {
		return err
	}
	var lost []lostRun
	for i, r := range runs {
		if kept[i].HasNoLog || kept[i].HasOnlyTasks {
			lost = append(lost, lostRun{listedRun: r, hasTasks: kept[i].HasOnlyTasks})
		}
	}
	relister.relist(ctx, lost)
	return nil
}

// eventID returns the id under which the events of a workflow are published.
func (k *Keeper) eventID(workflowID string) (id string) {
	if k.options.WorkflowID == nil {
		return workflowID
	}
	// The namespace may have workflows of other programs, with ids that the function does not expect. Its panic must not
	// end the sweep. It returns "" then, which has no events.
	defer func() { _ = recover() }()
	return k.options.WorkflowID(workflowID)
}
