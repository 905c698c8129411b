//go:build integration

package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// selections counts where the plugin puts payloads, as if each had 1.1 MB. A workflow has room for one of that size.
type selections struct {
	converter.StorageDriverSelector
	counts
}

var overHalfOfTheRoom = &commonpb.Payload{Data: make([]byte, 1_100_000)}

func (s *selections) SelectDriver(ctx converter.StorageDriverSelectContext, _ *commonpb.Payload) (converter.StorageDriver, error) {
	driver, err := s.StorageDriverSelector.SelectDriver(ctx, overHalfOfTheRoom)
	if driver == nil {
		s.add("history")
	} else {
		s.add("waits")
	}
	return nil, err
}

var document = strings.Repeat("x", 20_000)

func sendDocuments(ctx workflow.Context) error {
	id := workflow.GetInfo(ctx).WorkflowExecution.ID
	ctx = workflow.WithWorkflowTaskQueue(ctx, id)
	workflow.ExecuteChildWorkflow(ctx, "review", document)
	workflow.ExecuteChildWorkflow(ctx, "review", document)
	_ = workflow.SignalExternalWorkflow(ctx, id+"-absent", "", "document", document).Get(ctx, nil)
	return nil
}

func TestPayloadsInAnOutageCountTowardTheWorkflowThatSendsThem(t *testing.T) {
	t.Parallel()
	ctx, cut := testContext(t), newCuttable(t, withExternalPayloads)
	configs, _, err := cut.plugin.Conns(ctx)
	must(t, err)
	configs.Health().Start()
	cut.proxy.ResetCommands()
	testinfra.EventuallyContext(ctx, t, "the outage is known", func() bool { return !configs.Health().Available() })
	storage := cut.plugin.ExternalStorage()
	seen := &selections{StorageDriverSelector: storage.DriverSelector}
	storage.DriverSelector = seen
	s := dialSetup(t, client.Options{ExternalStorage: storage})

	for name, call := range callsOfAClient(ctx, s) {
		for range 2 {
			before := seen.of("history")
			if err := call(newID()); err != nil && !errors.As(err, new(*serviceerror.NotFound)) {
				t.Errorf("%s: %v", name, err)
			}
			if seen.of("history") != before+1 {
				t.Errorf("%s: got %s; want a request of its own to go into history", name, seen.all())
			}
		}
	}

	before := seen.of("history")
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(sendDocuments) })
	for range 2 {
		must(t, s.run(ctx, t, sendDocuments))
	}
	if got := seen.of("history") - before; got != 2 {
		t.Errorf("%d of the 6 payloads of two workflows went into history; want one of each workflow", got)
	}
}

// callsOfAClient returns calls that send a document to the workflow with an id.
func callsOfAClient(ctx context.Context, s *setup) map[string]func(id string) error {
	c := s.client
	schedule := func(id string) error {
		action := &client.ScheduleWorkflowAction{ID: id, Workflow: "review", TaskQueue: id, Args: []any{document}}
		return onlyError(c.ScheduleClient().Create(ctx, client.ScheduleOptions{ID: id, Action: action}))
	}
	return map[string]func(string) error{
		"signal":      func(id string) error { return c.SignalWorkflow(ctx, id, "", "s", document) },
		"query":       func(id string) error { return onlyError(c.QueryWorkflow(ctx, id, "", "q", document)) },
		"termination": func(id string) error { return c.TerminateWorkflow(ctx, id, "", "", document) },
		"completion":  func(id string) error { return c.CompleteActivityByID(ctx, "default", id, "", "1", document, nil) },
		"completion by token": func(string) error {
			_ = c.CompleteActivity(ctx, []byte("unknown"), document, nil) // the server rejects the token
			return nil
		},
		"schedule": schedule,
		"update": func(id string) error {
			return onlyError(c.UpdateWorkflow(ctx, client.UpdateWorkflowOptions{
				WorkflowID: id, UpdateName: "u", Args: []any{document}, WaitForStage: client.WorkflowUpdateStageAccepted,
			}))
		},
	}
}
