package locking

import (
	"context"
	_ "embed" // of the script
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file has the requests to the waiter list of a name. seniority.go has the design.

//go:embed waiters.lua
var waitersSource string

var waitersScript = redis.NewScript(waitersSource)

// checkInWait is how long a waiter waits for the reply to a check-in before it blocks anyway.
const checkInWait = 200 * time.Millisecond

// listEntry is what a process carries from one check-in to the next. Its times are on Redis' clock.
type listEntry struct {
	id string
	// sinceMillis is the start of the wait, which the first reply fixes. If each check-in computed the start anew, varying
	// latencies would keep changing the list.
	sinceMillis   int64
	countedSecond int64
}

// checkInReply is the reply of waiters.lua. The zero value lets the process block.
type checkInReply struct {
	entry       listEntry
	isNear      bool // few processes have waited longer
	processes   int  // that have checked in lately
	longestWait time.Duration
}

// errNotListed means that the waiter list does not have the process.
var errNotListed = errors.New("not in the waiter list")

// sendCheckIn runs waiters.lua.
func sendCheckIn(ctx context.Context, client redis.Scripter, w waiter, e listEntry, waited time.Duration) (checkInReply, error) {
	args := []any{w.permits, e.id, e.sinceMillis, waited.Milliseconds(), e.countedSecond, w.inProcess}
	reply, err := waitersScript.Run(ctx, client, []string{w.keys.waiters}, args...).Int64Slice()
	if err != nil {
		return checkInReply{}, err
	}
	if len(reply) < 5 {
		return checkInReply{}, errNotListed
	}
	return checkInReply{
		isNear:      reply[0] == 1,
		entry:       listEntry{id: e.id, sinceMillis: reply[1], countedSecond: reply[2]},
		processes:   int(reply[3]),
		longestWait: time.Duration(reply[4]) * time.Millisecond,
	}, nil
}

// crowdedCalls returns the number of waiting Acquire calls in the stored lists of a name. It returns 0 if all of their
// processes block, because CLIENT LIST then has a more recent count.
func crowdedCalls(stored string) (calls int) {
	hasSleepers := false
	for line := range strings.Lines(stored) {
		var permits, second, changed int64
		var current, previous struct{ processes, calls int }
		_, _ = fmt.Sscan(line, &permits, &second, &changed, // an unreadable line makes nobody sleep
			&current.processes, &current.calls, &previous.processes, &previous.calls)
		calls += max(previous.calls, current.calls)
		hasSleepers = hasSleepers || max(previous.processes, current.processes) > maxUnordered
	}
	if !hasSleepers {
		return 0
	}
	return calls
}
