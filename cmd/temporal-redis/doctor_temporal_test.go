package main

import (
	"context"
	"net"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/taskqueue/v1"
	workerpb "go.temporal.io/api/worker/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/worker"
)

// serveStub serves Temporal's API until the test ends, and returns the address.
func serveStub(t *testing.T, service workflowservice.WorkflowServiceServer) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	server := grpc.NewServer()
	t.Cleanup(server.Stop)
	workflowservice.RegisterWorkflowServiceServer(server, service)
	go func() { _ = server.Serve(listener) }()
	return listener.Addr().String()
}

// stub is a Temporal server that lists workers as servers after 1.29 do, one on each page.
type stub struct {
	workflowservice.UnimplementedWorkflowServiceServer
	version string
	options error    // reply to a change of an activity's options
	polling []string // identities of pollers, one for each partition
	workers []*workerpb.WorkerListInfo
}

func (f stub) GetSystemInfo(context.Context, *workflowservice.GetSystemInfoRequest) (*workflowservice.GetSystemInfoResponse, error) {
	return &workflowservice.GetSystemInfoResponse{ServerVersion: f.version}, nil
}

func (f stub) UpdateActivityOptions(
	context.Context, *workflowservice.UpdateActivityOptionsRequest,
) (*workflowservice.UpdateActivityOptionsResponse, error) {
	return nil, f.options
}

func (stub) ListWorkflowExecutions(
	context.Context, *workflowservice.ListWorkflowExecutionsRequest,
) (*workflowservice.ListWorkflowExecutionsResponse, error) {
	return &workflowservice.ListWorkflowExecutionsResponse{}, nil
}

func (stub) ListSchedules(context.Context, *workflowservice.ListSchedulesRequest) (*workflowservice.ListSchedulesResponse, error) {
	return &workflowservice.ListSchedulesResponse{}, nil
}

func (stub) DescribeSchedule(context.Context, *workflowservice.DescribeScheduleRequest) (*workflowservice.DescribeScheduleResponse, error) {
	return nil, grpcstatus.Error(codes.NotFound, "no such schedule")
}

func (f stub) ListTaskQueuePartitions(
	context.Context, *workflowservice.ListTaskQueuePartitionsRequest,
) (*workflowservice.ListTaskQueuePartitionsResponse, error) {
	answer := &workflowservice.ListTaskQueuePartitionsResponse{}
	for _, identity := range f.polling {
		answer.ActivityTaskQueuePartitions = append(answer.ActivityTaskQueuePartitions, &taskqueue.TaskQueuePartitionMetadata{Key: identity})
	}
	return answer, nil
}

func (f stub) DescribeTaskQueue(_ context.Context, r *workflowservice.DescribeTaskQueueRequest) (*workflowservice.DescribeTaskQueueResponse, error) {
	return &workflowservice.DescribeTaskQueueResponse{Pollers: []*taskqueue.PollerInfo{{Identity: r.GetTaskQueue().GetName()}}}, nil
}

func (f stub) ListWorkers(_ context.Context, r *workflowservice.ListWorkersRequest) (*workflowservice.ListWorkersResponse, error) {
	page := len(r.GetNextPageToken())
	answer := &workflowservice.ListWorkersResponse{Workers: f.workers[page : page+1]}
	if page+1 < len(f.workers) {
		answer.NextPageToken = make([]byte, page+1)
	}
	return answer, nil
}

// unlisting is a server that denies the listing of workflows.
type unlisting struct{ stub }

func (unlisting) ListWorkflowExecutions(
	context.Context, *workflowservice.ListWorkflowExecutionsRequest,
) (*workflowservice.ListWorkflowExecutionsResponse, error) {
	return nil, grpcstatus.Error(codes.PermissionDenied, "Request unauthorized.")
}

func TestDoctor_fails_if_Temporal_denies_the_listing_of_workflows(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
	_, found := runDoctor(t, env, "--temporal", serveStub(t, unlisting{stub{version: "1.31.0"}}))
	wantFinding(t, found, "temporal listing", statusFail, "waiting workflows lose their configs")
	if unknown := found["temporal unknown"]; unknown.Status != statusWarn {
		t.Errorf("got %+v; want a warning that the histories were not checked", unknown)
	}
}

func TestDoctor_finds_workers_without_the_plugin(t *testing.T) {
	t.Parallel()
	versions := map[string]string{"with": testinfra.LastRelease, "half": worker.Version, "patch": "1.0.1", "minor": "0.17.0"}
	info := func(identity string, status enums.WorkerStatus, plugins ...string) *workerpb.WorkerListInfo {
		w := &workerpb.WorkerListInfo{WorkerIdentity: identity, Status: status}
		for _, name := range plugins {
			w.Plugins = append(w.Plugins, &workerpb.PluginInfo{Name: name, Version: versions[identity]})
		}
		return w
	}
	const running, ended = enums.WORKER_STATUS_RUNNING, enums.WORKER_STATUS_SHUTDOWN
	workers := []*workerpb.WorkerListInfo{
		info("with", ended), info("with", running, "other", worker.Name), info("half", running, worker.Name), info("half", running),
		info("without", running, "other"), info("gone", running), info("earlier", running, worker.Name),
		info("patch", running, worker.Name), info("minor", running, worker.Name),
	}
	known, off := grpcstatus.Error(codes.NotFound, "no such workflow"), grpcstatus.Error(codes.Unimplemented, "switched off")
	for name, test := range map[string]struct {
		stub     stub
		how      status
		text     string
		attempts status
	}{
		"all": {
			stub: stub{version: "1.31.0", options: known, polling: []string{"with"}, workers: workers},
			how:  statusOK, text: "all 1 have the plugin",
			attempts: statusOK,
		},
		"some": {
			stub: stub{version: "1.28.0", options: off, polling: []string{"without", "with", "half", "old"}, workers: workers},
			how:  statusWarn, text: "1 of 4 have the plugin; add it to the clients of half, without; the server has no heartbeat from old",
			attempts: statusWarn,
		},
		"an earlier release": {
			stub: stub{version: "1.31.0", options: known, polling: []string{"with", "earlier", "patch", "minor"}, workers: workers},
			how:  statusWarn, text: "4 of 4 have the plugin; stop or upgrade earlier, minor, patch: releases before " + testinfra.LastRelease,
			attempts: statusOK,
		},
		"no one": {
			stub: stub{version: "1.31.0", options: known, workers: workers},
			how:  statusWarn, text: `no worker polls the task queue "q"`,
			attempts: statusOK,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
			code, found := runDoctor(t, env, "--temporal", serveStub(t, test.stub), "--task-queue", "q")
			wantFinding(t, found, "temporal workers", test.how, test.text)
			wantFinding(t, found, "temporal server", statusOK, "Temporal "+test.stub.version)
			remedy := ""
			if test.attempts == statusWarn {
				remedy = "use 1.28.1 or newer, or set frontend.activityAPIsEnabled"
			}
			wantFinding(t, found, "temporal attempts", test.attempts, remedy)
			if code != 0 {
				t.Errorf("got exit code %d; want 0", code)
			}
		})
	}
}

func TestDoctor_suspects_a_proxy_if_a_new_server_implements_no_update(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
	for _, version := range []string{"1.28.1", "1.32.1"} {
		server := stub{version: version, options: grpcstatus.Error(codes.Unimplemented, "unknown method")}
		_, found := runDoctor(t, env, "--temporal", serveStub(t, server))
		wantFinding(t, found, "temporal attempts", statusWarn, "check whether a proxy")
	}
}
