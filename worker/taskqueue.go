package worker

import (
	"context"

	"github.com/compozy/temporal-redis/internal/temporalapi/statussource"
	"github.com/compozy/temporal-redis/notifier"
)

var _ notifier.WorkerSource = (*StatusSource)(nil)

// QueueWithoutWorker implements notifier.WorkerSource. A worker counts for 70 s after its last poll began; one whose slots
// are all taken does not poll. It makes one call to the server, and one for each task queue that the run waits for.
func (s *StatusSource) QueueWithoutWorker(ctx context.Context, workflowID string) (string, error) {
	return statussource.QueueWithoutWorker(ctx, s.client, s.id(workflowID))
}
