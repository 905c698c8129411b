package statussource

import (
	"context"
	"fmt"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/taskqueue/v1"
	"go.temporal.io/api/workflowservice/v1"
)

// Backlog returns about how many activities wait in a task queue, and for how long the oldest has waited.
func (s *Source) Backlog(ctx context.Context, namespace, queue string) (count int, age time.Duration, err error) {
	described, err := s.client.WorkflowService().DescribeTaskQueue(ctx, &workflowservice.DescribeTaskQueueRequest{
		Namespace:     namespace,
		TaskQueue:     &taskqueue.TaskQueue{Name: queue, Kind: enums.TASK_QUEUE_KIND_NORMAL},
		TaskQueueType: enums.TASK_QUEUE_TYPE_ACTIVITY,
		ReportStats:   true,
	})
	if err != nil {
		return 0, 0, err
	}
	stats := described.GetStats()
	if stats == nil {
		return 0, 0, fmt.Errorf("the server reports no statistics for the task queue %q; upgrade it", queue)
	}
	return int(stats.GetApproximateBacklogCount()), stats.GetApproximateBacklogAge().AsDuration(), nil
}
