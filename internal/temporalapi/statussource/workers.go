package statussource

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	taskqueuepb "go.temporal.io/api/taskqueue/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
)

const (
	// unservedAfter is how long a task has waited before the server is asked for the pollers of its queue.
	unservedAfter = 2 * time.Second
	// pollLasts is longer than one poll of a worker, a minute. The server lists a poller for five minutes.
	pollLasts = 70 * time.Second
)

// taskQueue is one kind of tasks of a task queue.
type taskQueue struct {
	name string
	kind enumspb.TaskQueueType
}

// QueueWithoutWorker returns a task queue for which the newest run of a workflow id waits and which no worker polls, or "".
func QueueWithoutWorker(ctx context.Context, c client.Client, workflowID string) (string, error) {
	described, err := describe(ctx, c, workflowID)
	if described == nil {
		return "", err
	}
	for _, queue := range awaitedQueues(described) {
		reply, err := c.DescribeTaskQueue(ctx, queue.name, queue.kind)
		if err != nil {
			return "", fmt.Errorf("worker: describe the task queue: %w", err)
		}
		if !slices.ContainsFunc(reply.GetPollers(), polls) {
			return queue.name, nil
		}
	}
	return "", nil
}

func polls(poller *taskqueuepb.PollerInfo) bool {
	return time.Since(poller.GetLastAccessTime().AsTime()) < pollLasts
}

// awaitedQueues returns the task queues in which tasks of a run have been waiting.
func awaitedQueues(described *workflowservice.DescribeWorkflowExecutionResponse) (queues []taskQueue) {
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
			name := cmp.Or(task.GetActivityOptions().GetTaskQueue().GetName(), own)
			add(taskQueue{name, enumspb.TASK_QUEUE_TYPE_ACTIVITY}, task.GetScheduledTime().AsTime())
		}
	}
	return queues
}
