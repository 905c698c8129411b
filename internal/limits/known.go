package limits

import (
	"encoding/json"
	"time"
)

const (
	// queueMemory is for how long a queue limit is listed after its last worker has gone.
	queueMemory = 24 * time.Hour
	// pollerMemory is for how long Temporal lists a worker after its last poll.
	pollerMemory = 5 * time.Minute
	// maxIdentities is the maximum number of worker identities that a process reports for one task queue. It keeps the
	// newest.
	maxIdentities = 16
)

// Known is a fact that Redis keeps after a worker's report has expired: that a task queue has a limit, or that one of
// its pollers obeys it. Its JSON is a member of a sorted set, whose score is its expiry.
type Known struct {
	Queue    string `json:"queue"`
	Base     Values `json:"base,omitzero"`      // set if the fact is about a limit
	Identity string `json:"identity,omitempty"` // set if the fact is about a poller
}

// Memory returns for how long Redis keeps the fact.
func (k Known) Memory() time.Duration {
	if k.Identity != "" {
		return pollerMemory
	}
	return queueMemory
}

// known returns the arguments that make storeReport remember the report's queue limits and worker identities after the
// report has expired. The arguments are pairs: a member for the sorted set, and the member's TTL in ms.
func (r Report) known() (args []any) {
	add := func(k Known) {
		member, _ := json.Marshal(k) // strings and numbers can always be encoded
		args = append(args, member, k.Memory().Milliseconds())
	}
	for stored, u := range r.Limits {
		id := ParseID(stored)
		if id.Kind != Queue || u.Base.Concurrency == 0 {
			continue
		}
		add(Known{Queue: id.Name, Base: u.Base})
		for _, identity := range u.Identities {
			add(Known{Queue: id.Name, Identity: identity})
		}
	}
	return args
}
