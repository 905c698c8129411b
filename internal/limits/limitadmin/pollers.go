package limitadmin

import (
	"slices"
	"time"
)

// pollerGrace is how long after its last report a worker may poll and still count as having the limit. It also
// allows for the difference between the clocks of Redis and Temporal.
const pollerGrace = 15 * time.Second

// PollersWithoutLimit returns the sorted identities of the workers that poll a task queue without obeying its limit.
// lastPolls has the time of each worker's last poll, by identity. The result is empty if any worker with the limit has
// not reported its identity, because that worker could be any of the pollers. That happens if the worker's client lacks
// the plugin, or if it has not polled yet.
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
