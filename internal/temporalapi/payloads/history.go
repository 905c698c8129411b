package payloads

import (
	"cmp"
	"context"
	"sync"
	"time"

	"go.temporal.io/sdk/converter"
	"golang.org/x/time/rate"
)

// roomInHistory is how many bytes of one workflow's payloads may go into history. A server rejects
// more than 2 MiB for one result or one list of arguments, and 4 MiB for one request, and that ends the workflow.
// The SDK does not report which payloads are sent together, so all payloads of a workflow count.
const roomInHistory = 2_000_000

type heartbeatKey struct{}

// OfHeartbeat marks the context of a heartbeat. Its details replace those of the last one, so they do not add up.
func OfHeartbeat(ctx context.Context) context.Context {
	return context.WithValue(ctx, heartbeatKey{}, true)
}

// The commands of one workflow task share a request, but the SDK names only the workflow that each payload is for. So
// payloads for other workflows, such as the arguments of children, share a further budget in a process. Within the
// default timeout of a workflow task, it stays below roomInHistory.
const (
	forOthersAtOnce    = 1_000_000
	forOthersPerSecond = 80_000
)

// historyBudget counts the payloads that went into history. It is safe for concurrent use.
type historyBudget struct {
	mu        sync.Mutex
	inOutage  byteCounts // until Redis stores a payload again, and has room
	forMemory byteCounts // for the whole run: Redis can be nearly full for months, and stores other payloads meanwhile
	forOthers *rate.Limiter
}

func newHistoryBudget() *historyBudget {
	return &historyBudget{forOthers: rate.NewLimiter(forOthersPerSecond, forOthersAtOnce)}
}

// takeInOutage reports whether this many more bytes fit into the history of the target, and counts them if so.
func (b *historyBudget) takeInOutage(ctx context.Context, target converter.StorageDriverTargetInfo, bytes int) bool {
	if target == nil || ctx.Value(heartbeatKey{}) != nil {
		return bytes <= roomInHistory
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	used := b.inOutage.get(target)
	if workflow, _ := target.(converter.StorageDriverWorkflowInfo); workflow.RunID != "" { // otherwise forMemory spans many runs
		used += b.forMemory.get(target)
	}
	if used+bytes > roomInHistory {
		return false
	}
	b.inOutage.add(target, bytes)
	return true
}

// takeForMemory is takeInOutage for a payload that Redis could still store. The details of heartbeats count here:
// Temporal keeps those of all activities of a run together, and ends the run at 8 MB.
func (b *historyBudget) takeForMemory(ctx context.Context, target converter.StorageDriverTargetInfo, bytes int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if target == nil || b.inOutage.get(target)+b.forMemory.get(target)+bytes > roomInHistory {
		return false
	}
	if mayShareRequest(ctx, target) && !b.forOthers.AllowN(time.Now(), bytes) {
		return false
	}
	b.forMemory.add(target, bytes)
	return true
}

func (b *historyBudget) endOutage() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inOutage = byteCounts{}
}

// mayShareRequest reports whether a payload may be sent together with those of other targets. The SDK knows both the run
// and the type only of the workflow whose task or activity it completes.
func mayShareRequest(ctx context.Context, target converter.StorageDriverTargetInfo) bool {
	workflow, isWorkflow := target.(converter.StorageDriverWorkflowInfo)
	return isWorkflow && ctx.Value(startKey{}) == nil && (workflow.RunID == "" || workflow.WorkflowType == "")
}

// maxCounted bounds each half of a byteCounts, to about 5 MB.
const maxCounted = 20_000

// byteCounts has a number for each run. It forgets those that were not used for the longest time: when recent is full,
// it replaces older.
type byteCounts struct {
	recent, older map[converter.StorageDriverTargetInfo]int
}

func (c *byteCounts) get(target converter.StorageDriverTargetInfo) int { return c.add(target, 0) }

func (c *byteCounts) add(target converter.StorageDriverTargetInfo, bytes int) (sum int) {
	if workflow, isWorkflow := target.(converter.StorageDriverWorkflowInfo); isWorkflow {
		workflow.WorkflowType = "" // the result of a child names its parent without a type
		target = workflow
	}
	sum = cmp.Or(c.recent[target], c.older[target]) + bytes
	if sum == 0 {
		return 0
	}
	if c.recent == nil || len(c.recent) >= maxCounted {
		c.older, c.recent = c.recent, make(map[converter.StorageDriverTargetInfo]int)
	}
	c.recent[target] = sum
	return sum
}
