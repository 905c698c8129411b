//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// bulk describes a workflow that passes different large texts.
type bulk struct {
	Steps, Width, Bytes int
	Children            bool
}

func bulkWorkflow(ctx workflow.Context, b bulk) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
	for step := range b.Steps {
		var results []workflow.Future
		for i := range b.Width {
			text := fmt.Sprint(step, " ", i, strings.Repeat("x", b.Bytes))
			if b.Children {
				results = append(results, workflow.ExecuteChildWorkflow(ctx, bulkChild, text))
			} else {
				results = append(results, workflow.ExecuteActivity(ctx, "answer", text))
			}
		}
		for _, result := range results {
			if err := result.Get(ctx, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

func bulkChild(_ workflow.Context, text string) (string, error) { return text + "!", nil }

func TestPayloadsThatGoIntoHistoryOverflowNothing(t *testing.T) {
	for name, b := range map[string]bulk{
		"100 activities with 200 KB": {Steps: 1, Width: 100, Bytes: 200_000},
		"100 children with 200 KB":   {Steps: 1, Width: 100, Bytes: 200_000, Children: true},
		"100 MB in all":              {Steps: 100, Width: 1, Bytes: 500_000},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			server := redistest.Start(t, redistest.WithConfig("maxmemory", "100mb"))
			others := server.Client(t)
			for i := range 80 {
				must(t, others.Set(ctx, fmt.Sprint("shop:", i), make([]byte, 1_040_000), 0).Err())
			}
			s := newSetup(t, server.URL(), func(o *worker.Options) { o.ExternalPayloads.MinBytes = 32 << 10 })
			s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
				r.RegisterWorkflow(bulkWorkflow)
				r.RegisterWorkflow(bulkChild)
				register(r, "answer", func(text string) (string, error) { return text + "!", nil })
			})
			run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: newID(), WorkflowTaskTimeout: time.Minute}, bulkWorkflow, b)
			must(t, run.Get(ctx, nil))
			described, err := s.describe(ctx, run.GetID(), run.GetRunID())
			must(t, err)
			if size := described.GetWorkflowExecutionInfo().GetHistorySizeBytes(); size < 500_000 || size > 4_000_000 {
				t.Errorf("got %d bytes of history; want the first payloads there, and the others in Redis", size)
			}
		})
	}
}
