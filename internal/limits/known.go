package limits

import (
	"encoding/json"
	"slices"
	"time"
)

const (
	// queueMemory is for how long a queue limit is listed after its last worker has gone.
	queueMemory = 24 * time.Hour
	// pollerMemory is for how long Temporal lists a worker after its last poll.
	pollerMemory = 5 * time.Minute
	// pollerGrace is how long after its last report a worker may poll and still count as having the limit. It also
	// allows for the difference between the clocks of Redis and Temporal.
	pollerGrace = 15 * time.Second
	// maxIdentities is the maximum number of worker identities that a process reports for one task queue. It keeps the
	// newest.
	maxIdentities = 16
)

// known is a fact that Redis keeps after a worker's report has expired: that a task queue has a limit, or that one of
// its pollers obeys it. Its JSON is a member of a sorted set, whose score is its expiry.
type known struct {
	Queue    string `json:"queue"`
	Base     Values `json:"base,omitzero"`      // set if the fact is about a limit
	Identity string `json:"identity,omitempty"` // set if the fact is about a poller
}

func (k known) memory() time.Duration {
	if k.Identity != "" {
		return pollerMemory
	}
	return queueMemory
}

// known returns the arguments that make storeReport remember the report's queue limits and worker identities after the
// report has expired. The arguments are pairs: a member for the sorted set, and the member's TTL in ms.
func (r report) known() (args []any) {
	add := func(k known) {
		member, _ := json.Marshal(k) // strings and numbers can always be encoded
		args = append(args, member, k.memory().Milliseconds())
	}
	for stored, u := range r.Limits {
		id := parseID(stored)
		if id.Kind != Queue || u.Base.Concurrency == 0 {
			continue
		}
		add(known{Queue: id.Name, Base: u.Base})
		for _, identity := range u.Identities {
			add(known{Queue: id.Name, Identity: identity})
		}
	}
	return args
}

// PollersWithoutLimit returns the sorted identities of the workers that poll a task queue without obeying its limit.
// lastPolls has the time of each worker's last poll, by identity. The result is empty if any worker with the limit has
// not reported its identity, because that worker could be any of the pollers. That happens if the worker has version
// 0.5.0, if its client lacks the plugin, or if it has not polled yet.
func PollersWithoutLimit(s Status, lastPolls map[string]time.Time) (identities []string) {
	if s.hasAnonymousWorker {
		return nil
	}
	for identity, polled := range lastPolls {
		if polled.After(s.pollersSeen[identity].Add(pollerGrace)) {
			identities = append(identities, identity)
		}
	}
	slices.Sort(identities)
	return identities
}
