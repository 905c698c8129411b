package payloads

import (
	"context"
	"sync"

	"go.temporal.io/sdk/converter"
)

// roomInHistory is how many bytes of one workflow's payloads may go into history in one outage. A server rejects
// more than 2 MiB for one result or one list of arguments, and 4 MiB for one request, and that ends the workflow.
// The SDK does not report which payloads are sent together, so all payloads of a workflow count.
const roomInHistory = 2_000_000

type heartbeatKey struct{}

// OfHeartbeat marks the context of a heartbeat. Its details replace those of the last one, so they do not add up.
func OfHeartbeat(ctx context.Context) context.Context {
	return context.WithValue(ctx, heartbeatKey{}, true)
}

// historyBudget counts the payloads that went into history since Redis last stored one.
type historyBudget struct {
	mu   sync.Mutex
	used map[converter.StorageDriverTargetInfo]int
}

// take reports whether this many more bytes fit into the history of the target, and counts them if so.
func (b *historyBudget) take(ctx context.Context, target converter.StorageDriverTargetInfo, bytes int) bool {
	if target == nil || ctx.Value(heartbeatKey{}) != nil {
		return bytes <= roomInHistory
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used[target]+bytes > roomInHistory {
		return false
	}
	if b.used == nil {
		b.used = make(map[converter.StorageDriverTargetInfo]int)
	}
	b.used[target] += bytes
	return true
}

func (b *historyBudget) reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used = nil
}
