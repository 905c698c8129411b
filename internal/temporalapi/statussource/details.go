package statussource

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	sdkpb "go.temporal.io/api/sdk/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/internal/temporalapi/codecprobe"
	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
)

const (
	// metadataQuery is the query to which Temporal's SDKs respond with a workflow's current details.
	metadataQuery = "__temporal_workflow_metadata"
	// maxDetailsBytes bounds the text, and maxDetails the number of runs whose text is remembered.
	maxDetailsBytes = 1024
	maxDetails      = 10_000
	// retryDetailsAfter is the time until a query that has failed is repeated for a run that has not changed.
	retryDetailsAfter = 30 * time.Second
)

// details reads what workflows have set with workflow.SetCurrentDetails. A query may make a worker replay the history,
// and Temporal Cloud bills it. But only a workflow task can change the details, so a run is queried again only once its
// history has grown. It is safe for concurrent use.
type details struct {
	client    client.Client
	arePublic atomic.Pointer[bool] // nil until a probe has succeeded

	mu    sync.Mutex
	byRun map[string]knownDetails
}

type knownDetails struct {
	text          string
	historyLength int64
	retryAt       time.Time // zero if the query has succeeded
}

// of returns the details of an open run, on one line, or "" if they are not available.
func (d *details) of(ctx context.Context, run *workflowpb.WorkflowExecutionInfo) string {
	runID := run.GetExecution().GetRunId()
	d.mu.Lock()
	known := d.byRun[runID]
	d.mu.Unlock()
	isCurrent := known.historyLength == run.GetHistoryLength() && (known.retryAt.IsZero() || time.Now().Before(known.retryAt))
	if isCurrent {
		return known.text
	}
	if !d.mayShow(ctx) {
		return ""
	}

	var metadata sdkpb.WorkflowMetadata
	result, err := d.client.QueryWorkflow(ctx, run.GetExecution().GetWorkflowId(), runID, metadataQuery)
	if err == nil {
		err = result.Get(&metadata)
	}
	known = knownDetails{text: excerpt.Line(metadata.GetCurrentDetails(), maxDetailsBytes), historyLength: run.GetHistoryLength()}
	if err != nil {
		known.retryAt = time.Now().Add(retryDetailsAfter)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byRun == nil || len(d.byRun) >= maxDetails {
		d.byRun = make(map[string]knownDetails)
	}
	d.byRun[runID] = known
	return known.text
}

// mayShow reports whether the client is known not to encrypt payloads. Details are a payload, so otherwise the client
// would decrypt what Temporal itself cannot show.
func (d *details) mayShow(ctx context.Context) bool {
	if known := d.arePublic.Load(); known != nil {
		return *known
	}
	converter := sdkside.DataConverterOf(d.client)
	encrypts, err := codecprobe.Encrypts(ctx, converter, codecprobe.ChainOf(sdkside.InterceptorsOf(d.client)))
	if err != nil {
		return false
	}
	arePublic := converter != nil && !encrypts // a client that the program has wrapped may not reveal its converter
	d.arePublic.Store(&arePublic)
	return arePublic
}
