package statussource

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	taskqueuepb "go.temporal.io/api/taskqueue/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/temporalapi/routing"
)

const (
	// unservedAfter is how long a task has to wait before the Source checks whether any worker polls its task queue.
	unservedAfter = 2 * time.Second
	// pollLasts is how long after its last poll a worker still counts as polling. It is a little longer than one long
	// poll, which takes a minute. Being listed is not enough, because the server lists a poller for five minutes.
	pollLasts = 70 * time.Second
	// pollersTTL is how long the pollers of a task queue are cached. Many workflows share a queue.
	pollersTTL = 5 * time.Second
)

// taskQueue identifies a task queue by its name and its type, workflow or activity.
type taskQueue struct {
	name string
	kind enumspb.TaskQueueType
}

func polls(poller *taskqueuepb.PollerInfo) bool {
	return time.Since(poller.GetLastAccessTime().AsTime()) < pollLasts
}

// awaitedQueues returns the task queues in which tasks of a run have been waiting.
func awaitedQueues(described *description) (queues []taskQueue) {
	if described.GetWorkflowExecutionInfo().GetCloseTime() != nil {
		return nil
	}
	add := func(queue taskQueue, scheduled time.Time) {
		if time.Since(scheduled) > unservedAfter && !slices.Contains(queues, queue) {
			queues = append(queues, queue)
		}
	}
	own := described.GetExecutionConfig().GetTaskQueue().GetName()
	if task := described.GetPendingWorkflowTask(); task.GetState() == enumspb.PENDING_WORKFLOW_TASK_STATE_SCHEDULED {
		add(taskQueue{own, enumspb.TASK_QUEUE_TYPE_WORKFLOW}, task.GetScheduledTime().AsTime())
	}
	for _, task := range described.GetPendingActivities() {
		if task.GetState() == enumspb.PENDING_ACTIVITY_STATE_SCHEDULED {
			add(taskQueue{queueOf(task, described), enumspb.TASK_QUEUE_TYPE_ACTIVITY}, task.GetScheduledTime().AsTime())
		}
	}
	return queues
}

// queueOf returns the task queue of an activity.
func queueOf(activity *workflowpb.PendingActivityInfo, of *description) string {
	return cmp.Or(activity.GetActivityOptions().GetTaskQueue().GetName(), of.GetExecutionConfig().GetTaskQueue().GetName())
}

// pollers knows when workers last polled task queues. It is safe for concurrent use.
type pollers struct {
	client client.Client

	mu       sync.Mutex
	byQueue  map[string]lastPolls // the value is nil if the server did not list the queue's pollers
	cachedAt time.Time
}

// lastPolls has the time of the last poll by the identity of the worker.
type lastPolls map[string]time.Time

func (l lastPolls) add(worker string, at time.Time) {
	if at.After(l[worker]) {
		l[worker] = at
	}
}

// lostWorker reports whether the worker of a started attempt has neither polled nor sent a heartbeat for pollLasts, and returns
// when the worker was last seen. Temporal itself notices a worker that has stopped only when the attempt times out.
func (p *pollers) lostWorker(ctx context.Context, queue string, activity *workflowpb.PendingActivityInfo) (lastSeen time.Time, lost bool) {
	worker := activity.GetLastWorkerIdentity()
	signs := lastPolls{}
	signs.add(worker, activity.GetLastStartedTime().AsTime())
	signs.add(worker, activity.GetLastHeartbeatTime().AsTime())
	if worker == "" || time.Since(signs[worker]) < pollLasts {
		return time.Time{}, false
	}
	polled := p.of(ctx, queue)
	signs.add(worker, polled[worker])
	return signs[worker], polled != nil && time.Since(signs[worker]) >= pollLasts
}

// of returns the last polls of a task queue, or nil if the server does not list them.
func (p *pollers) of(ctx context.Context, queue string) lastPolls {
	p.mu.Lock()
	if time.Since(p.cachedAt) > pollersTTL {
		p.byQueue = make(map[string]lastPolls)
		p.cachedAt = time.Now()
	}
	polled, cached := p.byQueue[queue]
	p.mu.Unlock()
	if cached {
		return polled
	}

	polled = p.query(routing.WithName(ctx, queue), queue)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byQueue[queue] = polled
	return polled
}

// query asks Temporal when each worker last polled a task queue. It includes the polls for workflow tasks, since a
// worker whose slots are all taken does not poll for activities.
func (p *pollers) query(ctx context.Context, queue string) lastPolls {
	polled := lastPolls{}
	for _, kind := range []enumspb.TaskQueueType{enumspb.TASK_QUEUE_TYPE_WORKFLOW, enumspb.TASK_QUEUE_TYPE_ACTIVITY} {
		reply, err := p.client.DescribeTaskQueue(ctx, queue, kind)
		if err != nil {
			return nil
		}
		for _, poller := range reply.GetPollers() {
			polled.add(poller.GetIdentity(), poller.GetLastAccessTime().AsTime())
		}
	}

	// The replies above cover all versions of workers, but only one partition of the queue. The next request covers all
	// partitions.
	reply, err := p.client.DescribeTaskQueueEnhanced(ctx, client.DescribeTaskQueueEnhancedOptions{TaskQueue: queue, ReportPollers: true})
	if err != nil {
		return nil
	}
	// With a warm cache, staticcheck can miss that this field is deprecated.
	for _, version := range reply.VersionsInfo { //nolint:staticcheck,nolintlint // the only list of the pollers of all partitions
		for _, kind := range version.TypesInfo {
			for _, poller := range kind.Pollers {
				polled.add(poller.Identity, poller.LastAccessTime)
			}
		}
	}
	return polled
}
