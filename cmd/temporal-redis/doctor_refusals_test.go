package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	commonpb "go.temporal.io/api/common/v1"
	historypb "go.temporal.io/api/history/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
)

func TestDoctor_names_the_settings_that_a_worker_refuses(t *testing.T) {
	t.Parallel()
	littleEndian, bigEndian := filepath.Join(t.TempDir(), "little"), filepath.Join(t.TempDir(), "big")
	must(t, os.WriteFile(littleEndian, []byte("p\x00w\x00"), 0o600))
	must(t, os.WriteFile(bigEndian, []byte("\x00p\x00w"), 0o600))
	for name, test := range map[string]struct{ url, variable, value, want string }{
		"database":             {url: "redis://127.0.0.1:1", variable: "REDIS_DB", value: "3", want: "put the number into REDIS_URL"},
		"at sign":              {url: "redis://127.0.0.1:1?client_name=a@b", want: "%40"},
		"little-endian UTF-16": {url: "redis://127.0.0.1:1", variable: "REDIS_PASSWORD_FILE", value: littleEndian, want: "save it as UTF-8"},
		"big-endian UTF-16":    {url: "rediss://127.0.0.1:1", variable: "REDIS_TLS_CA", value: bigEndian, want: "save it as UTF-8"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, found := runDoctor(t, map[string]string{"REDIS_URL": test.url, test.variable: test.value})
			wantFinding(t, found, "configs options", statusFail, test.want)
		})
	}
}

func TestDoctor_warns_only_of_an_empty_token(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
	_, found := runDoctor(t, env)
	wantFinding(t, found, "configs token", noFinding, "")
	env["TEMPORAL_REDIS_TOKEN"] = "C4n4ry"
	_, found = runDoctor(t, env)
	wantFinding(t, found, "configs token", noFinding, "")
	env["TEMPORAL_REDIS_TOKEN"] = ""
	_, found = runDoctor(t, env)
	wantFinding(t, found, "configs token", statusWarn, "the token is empty")
}

// noFinding is the status of a check that has reported nothing.
const noFinding status = ""

func TestDoctor_says_if_a_process_without_a_client_lacks_the_namespace(t *testing.T) {
	t.Parallel()
	url := "redis://" + miniredis.RunT(t).Addr()
	for variable, prefix := range map[string]string{"": "temporal-redis:default", "TEMPORAL_NAMESPACE": "temporal-redis:shop", "REDIS_NAMESPACE": "shop"} {
		_, found := runDoctor(t, map[string]string{"REDIS_URL": url, variable: "shop"})
		wantFinding(t, found, "configs namespace", statusOK, "the prefix "+prefix)
		if text := found["configs namespace"].Text; strings.Contains(text, "needs TEMPORAL_NAMESPACE") != (variable == "") {
			t.Errorf("with the variable %q: got %q", variable, text)
		}
	}
	_, found := runDoctor(t, map[string]string{"REDIS_URL": url}, "--namespace", "shop")
	if text := found["configs namespace"].Text; text != "the keys have the prefix shop" {
		t.Errorf("with --namespace: got %q", text)
	}
}

// withHistory is a server with a deleted workflow, and one on the task queue "orders" whose history has one event.
type withHistory struct {
	stub
	event *historypb.HistoryEvent
	err   error
}

func (withHistory) ListWorkflowExecutions(
	_ context.Context, r *workflowservice.ListWorkflowExecutionsRequest,
) (*workflowservice.ListWorkflowExecutionsResponse, error) {
	if r.GetQuery() == `TaskQueue = "other"` {
		return &workflowservice.ListWorkflowExecutionsResponse{}, nil
	}
	return &workflowservice.ListWorkflowExecutionsResponse{Executions: []*workflowpb.WorkflowExecutionInfo{
		{Execution: &commonpb.WorkflowExecution{WorkflowId: "deleted"}},
		{Execution: &commonpb.WorkflowExecution{WorkflowId: "open"}, TaskQueue: "orders"},
	}}, nil
}

func (s withHistory) GetWorkflowExecutionHistory(
	_ context.Context, r *workflowservice.GetWorkflowExecutionHistoryRequest,
) (*workflowservice.GetWorkflowExecutionHistoryResponse, error) {
	if r.GetExecution().GetWorkflowId() == "deleted" {
		return nil, grpcstatus.Error(codes.NotFound, "no such workflow")
	}
	return &workflowservice.GetWorkflowExecutionHistoryResponse{History: &historypb.History{Events: []*historypb.HistoryEvent{s.event}}}, s.err
}

func TestDoctor_warns_of_encrypted_histories_without_keys(t *testing.T) {
	t.Parallel()
	with := func(name, value string) *commonpb.Payloads {
		return &commonpb.Payloads{Payloads: []*commonpb.Payload{{Metadata: map[string][]byte{name: []byte(value)}}}}
	}
	started := func(input *commonpb.Payloads) *historypb.HistoryEvent {
		return &historypb.HistoryEvent{Attributes: &historypb.HistoryEvent_WorkflowExecutionStartedEventAttributes{
			WorkflowExecutionStartedEventAttributes: &historypb.WorkflowExecutionStartedEventAttributes{Input: input},
		}}
	}
	encrypted := with("encoding", "binary/encrypted")
	scheduled := &historypb.HistoryEvent{Attributes: &historypb.HistoryEvent_ActivityTaskScheduledEventAttributes{
		ActivityTaskScheduledEventAttributes: &historypb.ActivityTaskScheduledEventAttributes{Input: encrypted},
	}}
	completed := &historypb.HistoryEvent{Attributes: &historypb.HistoryEvent_ActivityTaskCompletedEventAttributes{
		ActivityTaskCompletedEventAttributes: &historypb.ActivityTaskCompletedEventAttributes{Result: encrypted},
	}}
	for name, test := range map[string]struct {
		event       *historypb.HistoryEvent
		keys, queue string
		want        status
		text        string
	}{
		"a workflow's input":   {event: started(encrypted), want: statusWarn},
		"an activity's input":  {event: scheduled, want: statusWarn},
		"an activity's result": {event: completed, want: statusWarn},
		"a key's id":           {event: started(with("encryption-key-id", "1")), want: statusWarn},
		"compressed":           {event: started(with("encoding", "binary/zlib")), want: statusOK, text: "2 workflows"},
		"a message's type":     {event: started(with("messageType", "crypto.Order")), want: statusOK},
		"plaintext accepted":   {event: started(encrypted), keys: "none", want: noFinding},
		"another task queue":   {event: started(encrypted), queue: "other", want: noFinding},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr(), "REDIS_ENCRYPTION_KEYS": test.keys}
			_, found := runDoctor(t, env, "--temporal", serveStub(t, withHistory{event: test.event}), "--task-queue="+test.queue)
			wantFinding(t, found, "temporal encryption", test.want, test.text)
			wantFinding(t, found, "temporal unknown", noFinding, "")
		})
	}
}

func TestDoctor_says_if_it_cannot_read_histories(t *testing.T) {
	t.Parallel()
	server := serveStub(t, withHistory{err: grpcstatus.Error(codes.PermissionDenied, "Request unauthorized.")})
	_, found := runDoctor(t, map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}, "--temporal", server)
	wantFinding(t, found, "temporal unknown", statusWarn, "whether histories are encrypted")
}

func TestDoctor_says_if_it_finds_no_histories(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
	_, _, errs := runCLI(t, env, "doctor", "--temporal", serveStub(t, withHistory{}), "--task-queue=other")
	if !strings.Contains(errs, "note: not checked: whether histories are encrypted; found no workflows") {
		t.Errorf("got the errors %q; want a note that the histories were not checked", errs)
	}
}
