package worker

import (
	"context"
	"time"
)

// Backlog returns about how many activities wait in a task queue, and for how long the oldest has waited. namespace is
// Temporal's, which a client does not reveal. It makes one call to the server. Package notifier/web uses it for the
// limits of task queues.
func (s *StatusSource) Backlog(ctx context.Context, namespace, taskQueue string) (count int, age time.Duration, err error) {
	return s.source.Backlog(ctx, namespace, taskQueue)
}
