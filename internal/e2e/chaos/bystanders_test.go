//go:build integration && chaos

package chaos

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/workflow"
)

// The other checks look at results after the recovery, so they pass even if a fault stops work that it need not stop. The checks
// in this file have to finish while the fault lasts. They share the only worker of the round's first app, which has
// ExternalPayloads.

const (
	// A third of the payloads are for the failing master of a Cluster. About 15 of those fit into the batch's history, and the
	// other 85 wait, which is more than the SDK's 64 permits for storage.
	batchPages, pageBytes = 300, 100_000
	// A third of these results are twice what would fit into a history.
	queryCount, queryBytes = 30, 400_000

	bystanderCount = 5
)

var fetchedPages atomic.Int64

// checkBystanders has to be called at the start of the fault.
func (a *app) checkBystanders(ctx context.Context) {
	inFault, cancel := context.WithTimeout(ctx, a.length-time.Second)
	defer cancel()
	sleep(2 * time.Second) // a payload that Redis still stores could not be read in the fault
	a.checkQueries(inFault)

	batch := a.startWorkflow("batch", Pages, batchPages)
	await("the batch's activities", func() bool { return fetchedPages.Load() >= batchPages || inFault.Err() != nil })
	sleep(5 * time.Second) // each result tries Redis for up to 3 s before it starts to wait
	for i := range bystanderCount {
		if err := a.startWorkflow(fmt.Sprint("bystander", i), Pages, 1).Get(inFault, nil); err != nil {
			report("bystander", a, "a workflow with one payload has not completed beside a waiting batch: %v", err)
			break
		}
	}
	waiting := len(must(a.starter.DescribeWorkflowExecution(bg, batch.GetID(), "")).GetPendingActivities())
	logger.Info("the bystanders have ended", "waiting", waiting)
	if waiting == 0 && !a.suffers("none") {
		report("batch", a, "no result of the batch waits for Redis, so the bystanders prove nothing")
	}
	if err := batch.Get(ctx, nil); err != nil {
		report("batch", a, "%v", err)
	}
}

// checkQueries checks that large results of queries stop neither later queries nor their workflow.
func (a *app) checkQueries(ctx context.Context) {
	chat := a.startWorkflow("chat", Chat)
	for i := range queryCount {
		if err := a.queryTranscript(ctx, chat.GetID(), fmt.Sprint(a.seed, "/", i)); err != nil {
			report("queries", a, "query %d of %d was not answered during the fault: %v", i+1, queryCount, err)
			return
		}
	}
	check(a.starter.SignalWorkflow(bg, chat.GetID(), "", "end", nil))
	if err := chat.Get(ctx, nil); err != nil {
		report("queries", a, "the workflow has not completed during the fault, after its queries: %v", err)
	}
	logger.Info("the queries have ended")
}

func (a *app) queryTranscript(ctx context.Context, workflowID, version string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second) // a query waits 10 s behind a lost workflow task
	defer cancel()
	value, err := a.starter.QueryWorkflow(ctx, workflowID, "", "transcript", version)
	if err != nil {
		return err
	}
	var transcript string
	if err := value.Get(&transcript); err != nil {
		return err
	}
	if transcript != text(version, queryBytes) {
		return fmt.Errorf("the answer is %.20q", transcript)
	}
	return nil
}

func (a *app) startWorkflow(id string, function any, args ...any) client.WorkflowRun {
	return must(a.starter.ExecuteWorkflow(bg, client.StartWorkflowOptions{ID: id, TaskQueue: a.name}, function, args...))
}

// Chat answers queries until it gets a signal. It then needs room in its history for some payloads.
func Chat(ctx workflow.Context) error {
	check(workflow.SetQueryHandler(ctx, "transcript", func(version string) (string, error) { return text(version, queryBytes), nil }))
	workflow.GetSignalChannel(ctx, "end").Receive(ctx, nil)
	return Pages(ctx, 10)
}

// Pages runs activities with large results concurrently.
func Pages(ctx workflow.Context, count int) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, 30*time.Second)
	workflowID := workflow.GetInfo(ctx).WorkflowExecution.ID
	return fork(ctx, new(State), count, func(ctx workflow.Context, i int, _ *State) error {
		return workflow.ExecuteActivity(ctx, FetchPage, workflowID, i).Get(ctx, nil)
	})
}

func FetchPage(_ context.Context, workflowID string, number int) (string, error) {
	if workflowID == "batch" {
		fetchedPages.Add(1)
	}
	return text(fmt.Sprint(workflowID, "/", number), pageBytes), nil
}
