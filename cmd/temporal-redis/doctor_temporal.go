package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.temporal.io/api/activity/v1"
	"go.temporal.io/api/common/v1"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/taskqueue/v1"
	workerpb "go.temporal.io/api/worker/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/compozy/temporal-redis/worker"
)

// checkTemporal checks the Temporal server.
func (e *doctorRun) checkTemporal(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	c, err := dialTemporal(ctx, e.address, e.temporal)
	if err != nil {
		e.add(statusFail, "temporal", "server", "%v", err)
		return
	}
	info, err := c.WorkflowService().GetSystemInfo(ctx, &workflowservice.GetSystemInfoRequest{})
	if err != nil {
		e.add(statusFail, "temporal", "server", "%s does not answer: %v; name its frontend, on port 7233, "+
			"and see that firewalls let this machine through; doctor connects without TLS", e.address, err)
		return
	}
	e.add(statusOK, "temporal", "server", "Temporal %s at %s", info.GetServerVersion(), e.address)
	e.checkAttempts(ctx, c, info.GetServerVersion())
	if e.queue != "" {
		if err := e.checkWorkers(ctx, c); err != nil {
			e.add(statusFail, "temporal", "workers", "%v", err)
		}
	}
	if e.speed {
		if err := e.checkSpeed(ctx, c); err != nil {
			e.add(statusFail, "temporal", "speed", "the workflow that measures it did not end: %v; on a slow server, raise --timeout", err)
		}
	}
}

// checkAttempts checks whether the server lets workers change the options of an activity. By that, waits
// for Redis and for locks use none of its time and attempts. There is no such activity, which a server
// that allows it says.
func (e *doctorRun) checkAttempts(ctx context.Context, c client.Client, version string) {
	_, err := c.WorkflowService().UpdateActivityOptions(ctx, &workflowservice.UpdateActivityOptionsRequest{
		Namespace: e.temporal, Execution: &common.WorkflowExecution{WorkflowId: "temporal-redis-doctor"},
		Activity:        &workflowservice.UpdateActivityOptionsRequest_Id{Id: "1"},
		ActivityOptions: &activity.ActivityOptions{RetryPolicy: &common.RetryPolicy{MaximumAttempts: 1}},
		UpdateMask:      &fieldmaskpb.FieldMask{Paths: []string{"retry_policy.maximum_attempts"}},
	})
	const effect = "waits for Redis and locks count as an activity's own time"
	_, off := errors.AsType[*serviceerror.Unimplemented](err)
	_, denied := errors.AsType[*serviceerror.PermissionDenied](err)
	switch {
	case off:
		e.add(statusWarn, "temporal", "attempts", "on Temporal %s, %s; use 1.28.1 or newer, "+
			"or set frontend.activityAPIsEnabled in the dynamic configuration of 1.28.0", version, effect)
	case denied:
		e.add(statusWarn, "temporal", "attempts", "the server refuses UpdateActivityOptions, so %s; "+
			"allow the workers UpdateActivityOptions, PauseActivity and UnpauseActivity", effect)
	default:
		e.add(statusOK, "temporal", "attempts", "an outage of Redis uses up no attempts")
	}
}

// checkWorkers checks which workers of the task queue lack the plugin, or have an old one. The server lists pollers
// of the last five minutes. It knows the plugins of a worker only from its heartbeats.
func (e *doctorRun) checkWorkers(ctx context.Context, c client.Client) error {
	polling, err := pollersOf(ctx, c, e.temporal, e.queue)
	if err != nil {
		return err
	}
	if len(polling) == 0 {
		e.add(statusWarn, "temporal", "workers", "nobody polls the task queue %q in the namespace %s; start its workers, or correct the name",
			e.queue, e.temporal)
		return nil
	}
	plugins, err := pluginsOf(ctx, c, e.temporal, e.queue)
	if _, off := errors.AsType[*serviceerror.Unimplemented](err); off {
		e.add(statusWarn, "temporal", "workers", "%d workers poll, and the server does not report which have the plugin; "+
			"switch on frontend.WorkerHeartbeatsEnabled and frontend.ListWorkersEnabled there, and start the workers again", len(polling))
		return nil
	}
	if err != nil {
		return err
	}
	e.addWorkers(polling, plugins)
	return nil
}

// pluginState is what the heartbeats of a worker say of the plugin, from worst to best.
type pluginState int

const (
	noHeartbeat pluginState = iota
	noPlugin
	oldPlugin // before 0.4.0, which is the first release that reports its version
	currentPlugin
)

// addWorkers adds the finding about the workers that poll.
func (e *doctorRun) addWorkers(polling map[string]bool, plugins map[string]pluginState) {
	identities := make(map[pluginState][]string)
	for _, identity := range slices.Sorted(maps.Keys(polling)) {
		state := plugins[identity]
		identities[state] = append(identities[state], identity)
	}
	if len(identities[currentPlugin]) == len(polling) {
		e.add(statusOK, "temporal", "workers", "all %d have the plugin", len(polling))
		return
	}
	text := fmt.Sprintf("%d of %d have the plugin", len(identities[currentPlugin])+len(identities[oldPlugin]), len(polling))
	if without := identities[noPlugin]; len(without) > 0 {
		text += "; give it to the clients of " + strings.Join(without, ", ")
	}
	if old := identities[oldPlugin]; len(old) > 0 {
		text += "; upgrade " + strings.Join(old, ", ") + " before workflows call WithLock or WithLimit: releases before 0.4.0 refuse such activities"
	}
	if unknown := identities[noHeartbeat]; len(unknown) > 0 {
		text += "; the server has no heartbeat of " + strings.Join(unknown, ", ")
	}
	e.add(statusWarn, "temporal", "workers", "%s", text)
}

// pollersOf returns the identities of the workers that poll a task queue. Each partition of
// the queue knows only its own pollers.
func pollersOf(ctx context.Context, c client.Client, namespace, queue string) (map[string]bool, error) {
	partitions, err := c.WorkflowService().ListTaskQueuePartitions(ctx, &workflowservice.ListTaskQueuePartitionsRequest{
		Namespace: namespace, TaskQueue: &taskqueue.TaskQueue{Name: queue},
	})
	if err != nil {
		return nil, err
	}
	polling := make(map[string]bool)
	for kind, all := range map[enums.TaskQueueType][]*taskqueue.TaskQueuePartitionMetadata{
		enums.TASK_QUEUE_TYPE_WORKFLOW: partitions.GetWorkflowTaskQueuePartitions(),
		enums.TASK_QUEUE_TYPE_ACTIVITY: partitions.GetActivityTaskQueuePartitions(),
	} {
		for _, partition := range all {
			answer, err := c.DescribeTaskQueue(ctx, partition.GetKey(), kind)
			if err != nil {
				return nil, err
			}
			for _, poller := range answer.GetPollers() {
				polling[poller.GetIdentity()] = true
			}
		}
	}
	return polling, nil
}

// listedWorker is a worker in either of the two forms in which servers list them.
type listedWorker interface {
	GetWorkerIdentity() string
	GetStatus() enums.WorkerStatus
	GetPlugins() []*workerpb.PluginInfo
}

// pluginsOf returns, for each identity, the worst state of its running workers on a task queue.
func pluginsOf(ctx context.Context, c client.Client, namespace, queue string) (map[string]pluginState, error) {
	workers, err := listWorkers(ctx, c, namespace, queue)
	if err != nil {
		return nil, err
	}
	states := make(map[string]pluginState)
	for _, w := range workers {
		if w.GetStatus() != enums.WORKER_STATUS_RUNNING {
			continue
		}
		state := stateOf(w.GetPlugins())
		if other, seen := states[w.GetWorkerIdentity()]; seen {
			state = min(state, other)
		}
		states[w.GetWorkerIdentity()] = state
	}
	return states, nil
}

func stateOf(plugins []*workerpb.PluginInfo) pluginState {
	i := slices.IndexFunc(plugins, func(p *workerpb.PluginInfo) bool { return p.GetName() == worker.Name })
	switch {
	case i < 0:
		return noPlugin
	case plugins[i].GetVersion() == "":
		return oldPlugin
	}
	return currentPlugin
}

func listWorkers(ctx context.Context, c client.Client, namespace, queue string) ([]listedWorker, error) {
	var workers []listedWorker
	request := &workflowservice.ListWorkersRequest{Namespace: namespace, Query: fmt.Sprintf("TaskQueue = %q", queue)}
	for {
		answer, err := c.WorkflowService().ListWorkers(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, w := range answer.GetWorkers() {
			workers = append(workers, w)
		}
		if len(answer.GetWorkers()) == 0 {
			for _, w := range answer.GetWorkersInfo() { //nolint:staticcheck // the only field that Temporal 1.29 sets
				workers = append(workers, w.GetWorkerHeartbeat())
			}
		}
		request.NextPageToken = answer.GetNextPageToken()
		if len(request.NextPageToken) == 0 {
			return workers, nil
		}
	}
}
