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
	// pollerGrace is by how much a worker's last poll may follow its last report, with the difference of the clocks.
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

// known returns the arguments with which storeReport remembers the report's queue limits and worker identities after
// the report has expired: each member of the set of known limits, followed by its TTL in ms.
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

// PollersWithoutLimit returns those pollers of a task queue that do not have its limit, sorted. lastPolls has the
// time of each one's last poll, by identity. It returns none if a worker does not report its identity: one of version
// 0.5.0, one whose client lacks the plugin, or one that has not polled yet.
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
