package notifier

import (
	"context"
	"time"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/private"
	"github.com/compozy/temporal-redis/internal/streamlog"
)

// streamPart gives package compozy the log of a BackgroundPublisher.
type streamPart = private.Part[streamlog.Log]

func newStreamPart(p *BackgroundPublisher) streamPart {
	space, _ := keys.NewSpace(p.options.Namespace, p.options.ChannelPrefix) // NewPublisher has checked both
	return private.NewPart[streamlog.Log](streamLog{publisher: p, space: space})
}

// streamLog implements streamlog.Log.
type streamLog struct {
	publisher *BackgroundPublisher
	space     keys.Space
}

func (l streamLog) Append(ctx context.Context, workflowID string, at time.Time, data, message []byte) (id int64, err error) {
	return l.publisher.appendNow(ctx, Event{Kind: KindProgress, WorkflowID: workflowID, Time: at, Data: data}, message)
}

func (l streamLog) Channel(workflowID string) string { return l.space.Stream(workflowID) }
