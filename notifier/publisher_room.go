package notifier

import "github.com/compozy/temporal-redis/internal/memory"

// Limits of one round trip.
const (
	maxTaken      = 256       // events
	maxTakenBytes = 256 << 10 // of Event.Data
)

// Redis counts the buffers of its connections as memory in use. So a small Redis gets smaller round trips.
const (
	// tripsInFreeMemory is how many round trips must fit into the free memory.
	tripsInFreeMemory = 20
	// copiesInCluster allows for the copy of each message that a master buffers for each other node. With six nodes of
	// Redis 7.0, an event of 1 KB takes about 30 KB for a moment.
	copiesInCluster = 30
	// minForwardedBytes is the least that an event counts as on a Cluster, because each copy has a header of 2 KB.
	minForwardedBytes = 1000
)

// room is what a round trip can still carry.
type room struct{ events, bytes int }

// roomAt returns the room of a round trip to a master, or zero if its memory has no limit. isForwarded means that the
// master sends each event to all other nodes of a Cluster.
func roomAt(usage memory.Usage, isForwarded bool) room {
	if usage.Limit == 0 {
		return room{}
	}
	free := max(usage.Limit-usage.Used, usage.Bytes(1-memory.HoldFrom))
	bytes := free / tripsInFreeMemory
	events := bytes / entryBytes
	if isForwarded {
		bytes /= copiesInCluster
		events = bytes / minForwardedBytes
	}
	return room{events: int(max(1, min(events, maxTaken))), bytes: int(max(1, min(bytes, maxTakenBytes)))}
}

func (r *room) left() bool { return r.events > 0 && r.bytes > 0 }

func (r *room) use(entries ...*entry) {
	for _, e := range entries {
		r.events--
		r.bytes -= len(e.Data)
	}
}
