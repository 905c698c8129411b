package doctor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/taskqueue/v1"
	workerpb "go.temporal.io/api/worker/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/worker"
)

// checkQueueLimit reports the limit of the task queue, if its workers have one. It ignores Redis errors, which
// checkRedis has already reported.
func checkQueueLimit(ctx context.Context, d *doctorCommand, env cli.Lookup) {
	if d.queue == "" {
		return
	}
	c := d.Connection
	c.ReadsLocks = true
	_ = c.WithPlugin(ctx, cli.Streams{Out: io.Discard, Err: io.Discard}, env, func(ctx context.Context, plugin *worker.Plugin) error {
		isOfQueue := func(l limitadmin.Status) bool {
			return l.Kind == worker.QueueLimit && l.Name == d.queue && len(l.Workers) > 0
		}
		reported, err := cli.ReadLimitReports(ctx, plugin, cli.IDsOf(d.queue)...)
		if !slices.ContainsFunc(reported, isOfQueue) { // the queue has no limit, so skip the slow scan of the lock masters
			return err
		}
		all, err := plugin.Limits(limitadmin.WithOnly(ctx, limits.ID{Kind: limits.Queue, Name: d.queue}))
		if i := slices.IndexFunc(all, isOfQueue); i >= 0 {
			d.limit = &view.Limit{Status: all[i]}
		}
		return err
	})
	if d.limit == nil {
		return
	}
	if now := time.Now(); d.limit.IsStopped(now) {
		d.add(statusWarn, "temporal", "limit", "nothing starts on the task queue: %s; see temporal-redis limits", cli.Quoted(d.limit.Why(now)))
	} else {
		d.add(statusOK, "temporal", "limit", "%s", d.limit.Why(now))
	}
	for _, warning := range d.limit.Warnings() {
		d.add(statusWarn, "temporal", "limit", "%s", cli.Quoted(warning))
	}
}

// checkWorkers checks which workers of the task queue lack the plugin, or have an old one. The server lists pollers
// of the last five minutes. It knows the plugins of a worker only from its heartbeats.
func checkWorkers(ctx context.Context, d *doctorCommand, c client.Client) error {
	polling, err := pollersOf(ctx, c, d.TemporalNamespace, d.queue)
	if err != nil {
		return err
	}
	if len(polling) == 0 && d.limit != nil && d.limit.Cause() != "" {
		d.add(statusOK, "temporal", "workers", "the task queue has %s; a worker does not poll while its limit lets nothing start",
			view.Count(len(d.limit.Workers), "worker"))
		return nil
	}
	if len(polling) == 0 {
		d.add(statusWarn, "temporal", "workers", "no worker polls the task queue %q in the namespace %s; start its workers, or correct the name",
			d.queue, d.TemporalNamespace)
		return nil
	}
	plugins, err := pluginsOf(ctx, c, d.TemporalNamespace, d.queue)
	if _, off := errors.AsType[*serviceerror.Unimplemented](err); off {
		d.add(statusWarn, "temporal", "workers", "%d workers are polling, but the server does not report which have the plugin; "+
			"enable frontend.WorkerHeartbeatsEnabled and frontend.ListWorkersEnabled in its dynamic configuration, and restart the workers", len(polling))
		return nil
	}
	if err != nil {
		return err
	}
	addWorkers(d, polling, plugins)
	return nil
}

// oldestInFleet is the oldest release whose workers may run beside those of this version.
const oldestInFleet = "1.0.2"

// pluginState is what the heartbeats of a worker report about the plugin, from worst to best.
type pluginState int

const (
	noHeartbeat pluginState = iota
	noPlugin
	oldPlugin // before oldestInFleet
	currentPlugin
)

// addWorkers adds the finding about the workers that poll.
func addWorkers(d *doctorCommand, polling map[string]bool, plugins map[string]pluginState) {
	identities := make(map[pluginState][]string)
	for _, identity := range slices.Sorted(maps.Keys(polling)) {
		state := plugins[identity]
		identities[state] = append(identities[state], identity)
	}
	if len(identities[currentPlugin]) == len(polling) {
		d.add(statusOK, "temporal", "workers", "all %d have the plugin", len(polling))
		return
	}

	withPlugin := len(identities[currentPlugin]) + len(identities[oldPlugin])
	text := fmt.Sprintf("%d of %d have the plugin", withPlugin, len(polling))
	if without := identities[noPlugin]; len(without) > 0 {
		text += "; add it to the clients of " + strings.Join(without, ", ")
	}
	if old := identities[oldPlugin]; len(old) > 0 {
		text += "; stop or upgrade " + strings.Join(old, ", ") + ": releases before " + oldestInFleet +
			" cannot run beside this one, and may ignore its locks and limits"
	}
	if unknown := identities[noHeartbeat]; len(unknown) > 0 {
		text += "; the server has no heartbeat from " + strings.Join(unknown, ", ") +
			", which is normal for a minute after a worker starts, and for some minutes after it stops"
	}
	d.add(statusWarn, "temporal", "workers", "%s", text)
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
	byKind := map[enums.TaskQueueType][]*taskqueue.TaskQueuePartitionMetadata{
		enums.TASK_QUEUE_TYPE_WORKFLOW: partitions.GetWorkflowTaskQueuePartitions(),
		enums.TASK_QUEUE_TYPE_ACTIVITY: partitions.GetActivityTaskQueuePartitions(),
	}

	polling := make(map[string]bool)
	for kind, all := range byKind {
		for _, partition := range all {
			response, err := c.DescribeTaskQueue(ctx, partition.GetKey(), kind)
			if err != nil {
				return nil, err
			}
			for _, poller := range response.GetPollers() {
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

// pluginsOf returns, for each identity, the plugin state of its running workers on a task queue. If several workers
// share an identity, the worst state counts.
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
	case slices.Compare(versionNumbers(plugins[i].GetVersion()), versionNumbers(oldestInFleet)) < 0:
		return oldPlugin
	}
	return currentPlugin
}

// versionNumbers returns the three numbers of a version. They are 0 for releases before 0.4.0, which report none.
func versionNumbers(version string) []int {
	var major, minor, patch int
	_, _ = fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch)
	return []int{major, minor, patch}
}

func listWorkers(ctx context.Context, c client.Client, namespace, queue string) ([]listedWorker, error) {
	var workers []listedWorker
	request := &workflowservice.ListWorkersRequest{Namespace: namespace, Query: fmt.Sprintf("TaskQueue = %q", queue)}
	for {
		response, err := c.WorkflowService().ListWorkers(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, w := range response.GetWorkers() {
			workers = append(workers, w)
		}
		if len(response.GetWorkers()) == 0 {
			for _, w := range response.GetWorkersInfo() { //nolint:staticcheck // the only field that Temporal 1.29 sets
				workers = append(workers, w.GetWorkerHeartbeat())
			}
		}
		request.NextPageToken = response.GetNextPageToken()
		if len(request.NextPageToken) == 0 {
			return workers, nil
		}
	}
}
