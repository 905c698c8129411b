package erasure

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/temporalapi/routing"
)

// Temporal is the part of client.Client that finds open workflows.
type Temporal interface {
	ListWorkflow(context.Context, *workflowservice.ListWorkflowExecutionsRequest) (*workflowservice.ListWorkflowExecutionsResponse, error)
	DescribeWorkflowExecution(ctx context.Context, workflowID, runID string) (*workflowservice.DescribeWorkflowExecutionResponse, error)
}

// Connection implements Temporal without a client.
type Connection struct {
	Service   workflowservice.WorkflowServiceClient
	Namespace string
}

// ListWorkflow implements Temporal.
func (c Connection) ListWorkflow(
	ctx context.Context, request *workflowservice.ListWorkflowExecutionsRequest,
) (*workflowservice.ListWorkflowExecutionsResponse, error) {
	request.Namespace = c.Namespace
	return c.Service.ListWorkflowExecutions(ctx, request)
}

// DescribeWorkflowExecution implements Temporal.
func (c Connection) DescribeWorkflowExecution(ctx context.Context, workflowID, runID string) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	return c.Service.DescribeWorkflowExecution(ctx, &workflowservice.DescribeWorkflowExecutionRequest{
		Namespace: c.Namespace, Execution: &commonpb.WorkflowExecution{WorkflowId: workflowID, RunId: runID},
	})
}

// requestTimeout bounds one request to Temporal.
const requestTimeout = 30 * time.Second

// findOpen returns the ids of the tenant's open workflows, sorted. Events miss a workflow that has published none, and
// the end of one that was terminated. Temporal's list lags. So each id from either source is looked up.
func (e *erasure) findOpen(ctx context.Context, t *tenant) (open []string, _ error) {
	suspects := make(map[string]bool) // true if the events say that it is open
	for id, w := range t.workflows {
		if w.isOpen || e.Temporal != nil && len(w.logs) == 0 {
			suspects[id] = w.isOpenByEvents()
		}
	}
	if e.Temporal == nil {
		return slices.Sorted(maps.Keys(suspects)), nil
	}

	err := e.listOpen(ctx, func(id string) { suspects[id] = t.workflows[id] != nil && t.workflows[id].isOpenByEvents() })
	if err != nil {
		return nil, fmt.Errorf("list the open workflows in Temporal: %w", err)
	}
	lookups, ctx := errgroup.WithContext(ctx)
	lookups.SetLimit(concurrentReads)
	for id, byEvents := range suspects {
		lookups.Go(func() error {
			isOpen, err := e.isOpen(ctx, id, byEvents)
			e.advance(0, 0)
			e.mu.Lock()
			defer e.mu.Unlock()
			if isOpen {
				open = append(open, id)
			}
			return err
		})
	}
	if err := lookups.Wait(); err != nil {
		return nil, fmt.Errorf("look up a workflow in Temporal: %w", err)
	}
	slices.Sort(open)
	return open, nil
}

// plainStart matches the start of a prefix that needs no escaping in a query, whichever database Temporal has.
var plainStart = regexp.MustCompile(`^[\w./:-]+`)

// listOpen visits the ids with the prefix that Temporal lists as running. Credentials that may not list visit none.
func (e *erasure) listOpen(ctx context.Context, visit func(id string)) error {
	request := &workflowservice.ListWorkflowExecutionsRequest{Query: "ExecutionStatus = 'Running'"}
	if start := plainStart.FindString(e.Prefix); start != "" {
		request.Query += " AND WorkflowId STARTS_WITH '" + start + "'"
	}
	for {
		listing, cancel := context.WithTimeout(ctx, requestTimeout)
		page, err := e.Temporal.ListWorkflow(listing, request)
		cancel()
		if serviceerror.ToStatus(err).Code() == codes.PermissionDenied {
			return nil
		}
		for _, run := range page.GetExecutions() {
			if id := run.GetExecution().GetWorkflowId(); e.hasPrefix(id) {
				visit(id)
			}
		}
		request.NextPageToken = page.GetNextPageToken()
		if err != nil || len(request.NextPageToken) == 0 {
			return err
		}
	}
}

// isOpen returns byEvents for a workflow that Temporal does not know, because it may run in another namespace.
func (e *erasure) isOpen(ctx context.Context, id string, byEvents bool) (bool, error) {
	ctx, cancel := context.WithTimeout(routing.WithName(ctx, id), requestTimeout)
	defer cancel()
	described, err := e.Temporal.DescribeWorkflowExecution(ctx, id, "")
	if serviceerror.ToStatus(err).Code() == codes.NotFound {
		return byEvents, nil
	}
	return err == nil && described.GetWorkflowExecutionInfo().GetCloseTime() == nil, err
}
