//go:build integration

package e2e

import (
	"context"
	"sync/atomic"
	"testing"

	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

func (s *setup) hub(t *testing.T) *notifier.Hub {
	t.Helper()
	hub, err := s.plugin.Subscriber(t.Context())
	must(t, err)
	return hub
}

// stateAtEnd returns what a new subscriber with the default options knows at the end of a workflow.
func (s *setup) stateAtEnd(ctx context.Context, t *testing.T, workflowID string) *notifier.Workflow {
	t.Helper()
	sub, err := s.hub(t).Subscribe(ctx, workflowID)
	must(t, err)
	defer sub.Close()
	var state notifier.Workflow
	for ev := range sub.Events() {
		if state.Apply(ev); state.Ended() {
			return &state
		}
	}
	t.Fatalf("the subscriber does not learn of the end: %v", sub.Err())
	return nil
}

func TestSubscriberLearnsOfAnUnpublishedEndByDefault(t *testing.T) {
	t.Parallel()
	for name, onClient := range map[string]bool{"the client has the plugin": true, "only the worker has it": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			var o sdkworker.Options
			s, plain := newSetupOn(t, onClient, client.Options{}, &o), newPlainSetup(t)
			s.startWorker(t, o, registerTwoTasks)
			run := plain.start(ctx, t, twoTasks, noError) // no worker polls its task queue
			must(t, plain.client.TerminateWorkflow(ctx, run.GetID(), "", "enough"))
			if got := s.stateAtEnd(ctx, t, run.GetID()).Reason; got != "terminated: enough" {
				t.Errorf("got the reason %q; want that of the termination", got)
			}
		})
	}
}

func TestSubscriberHasNoDefaultSourceThatCouldBeWrong(t *testing.T) {
	t.Parallel()
	url := redistest.Shared(t).URL()
	hasDefault := func(s *setup) bool { return private.Of(s.hub(t)).Sources.Default() != nil }
	if hasDefault(newSetup(t, url, func(o *worker.Options) { o.DisableStatusSource = true })) {
		t.Error("got a source with DisableStatusSource")
	}
	if hasDefault(newSetup(t, url, func(o *worker.Options) { o.WorkflowID = func(id string) string { return "own-" + id } })) {
		t.Error("got a source for ids of the program's own")
	}

	s := newSetup(t, url, func(o *worker.Options) { o.Redis.Namespace = newID() })
	other := dialSetup(t, client.Options{Namespace: "other", Plugins: []client.Plugin{s.plugin}})
	if hasDefault(s) {
		t.Error("got a source for the clients of two namespaces")
	}
	if other.client.Close(); !hasDefault(s) {
		t.Error("got no source after the second client was closed")
	}
}

func TestSubscriberNoticesTheRateLimitInOtherRequests(t *testing.T) {
	t.Parallel()
	reject := requestHook(func(_ context.Context, request any) error {
		if is[*workflowservice.PollActivityTaskQueueRequest](request) {
			return serviceerror.ToStatus(serviceerror.NewResourceExhausted(enumspb.RESOURCE_EXHAUSTED_CAUSE_RPS_LIMIT, "at the limit")).Err()
		}
		return nil
	})
	plugin := newPlugin(t, redistest.Shared(t).URL())
	s := dialSetup(t, client.Options{Plugins: []client.Plugin{plugin, &dialing{option: reject.dialOption()}}})
	s.plugin = plugin
	isThrottled := private.Of(s.hub(t)).Sources.IsThrottled
	before := isThrottled()
	s.startWorker(t, sdkworker.Options{}, registerTwoTasks)
	testinfra.Eventually(t, "only a rejected poll slows the subscriber down", func() bool { return !before && isThrottled() })
}

func awaitsApprovals(ctx workflow.Context) error {
	for _, approver := range []string{"legal", "finance"} {
		workflow.SetCurrentDetails(ctx, "waiting for\n"+approver)
		workflow.GetSignalChannel(ctx, "approved").Receive(ctx, nil)
	}
	return nil
}

func TestDetailsAreQueriedOnlyAfterAChange(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	queries := countRequests[*workflowservice.QueryWorkflowRequest](t, s)
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(awaitsApprovals) })
	id := s.start(ctx, t, awaitsApprovals).GetID()
	detailsOf := func(source *worker.StatusSource) string {
		_, text, err := source.Details(ctx, id)
		must(t, err)
		return text
	}
	source := worker.NewStatusSource(s.client, nil)
	testinfra.EventuallyContext(ctx, t, "the details are known", func() bool { return detailsOf(source) == "waiting for legal" })
	detailsOf(source) // the history may have grown during the first query
	before := queries.Load()
	if got := detailsOf(source); got != "waiting for legal" || queries.Load() != before {
		t.Errorf("got %q with %d further queries; want the same details without one", got, queries.Load()-before)
	}

	encrypting := converter.NewCodecDataConverter(converter.GetDefaultDataConverter(), scrambler{})
	if got := detailsOf(worker.NewStatusSource(dialSetup(t, client.Options{DataConverter: encrypting}).client, nil)); got != "" {
		t.Errorf("got %q with a client that encrypts; want no details", got)
	}
	must(t, s.client.SignalWorkflow(ctx, id, "", "approved", nil))
	testinfra.EventuallyContext(ctx, t, "the details change", func() bool { return detailsOf(source) == "waiting for finance" })
}

// scrambler is a codec that makes payloads unreadable. It reads only those of clients without it.
type scrambler struct{}

func (scrambler) Encode(payloads []*commonpb.Payload) (encoded []*commonpb.Payload, _ error) {
	for range payloads {
		encoded = append(encoded, &commonpb.Payload{Data: []byte(newID())})
	}
	return encoded, nil
}

func (scrambler) Decode(payloads []*commonpb.Payload) ([]*commonpb.Payload, error) {
	return payloads, nil
}

func TestStatusSourceReadsPastEmptyPages(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	var pages atomic.Int32
	startsEmpty := func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
		if asked, ok := request.(*workflowservice.GetWorkflowExecutionHistoryRequest); ok {
			asked.NextPageToken = nil
			if page, _ := reply.(*workflowservice.GetWorkflowExecutionHistoryResponse); pages.Add(1) <= 3 {
				page.History, page.NextPageToken = new(historypb.History), []byte("next")
				return nil
			}
		}
		return invoke(ctx, method, request, reply, conn, o...)
	}
	s := dialSetup(t, client.Options{Plugins: []client.Plugin{&dialing{option: grpc.WithChainUnaryInterceptor(startsEmpty)}}})
	id := s.start(ctx, t, twoTasks, noError).GetID()
	must(t, s.client.TerminateWorkflow(ctx, id, "", ""))
	states, err := worker.NewStatusSource(s.client, nil).States(ctx, id)
	if err != nil || len(states) != 1 || !states[0].Final {
		t.Errorf("got %+v, %v; want the end", states, err)
	}
}
