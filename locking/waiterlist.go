package locking

import (
	"context"
	_ "embed" // for the Lua script
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/urgency"
)

// This file has the requests to the waiter list of a name. seniority.go has the design.

//go:embed waiters.lua
var waitersSource string

var waitersScript = redis.NewScript(waitersSource)

// checkInWait is how long a waiter waits for the reply to a check-in before it blocks anyway.
const checkInWait = 200 * time.Millisecond

// listEntry is a process's entry in the waiter list. The process keeps it between check-ins, and sends it with each
// one. Its times are on Redis' clock.
type listEntry struct {
	id      string
	urgency urgency.Level
	group   uint16
	// sinceMillis is the start of the wait, which the first reply fixes. If each check-in computed the start anew, varying
	// latencies would keep changing the list.
	sinceMillis   int64
	countedSecond int64
}

// checkInReply is the reply of waiters.lua. The zero value lets the process block.
type checkInReply struct {
	entry       listEntry
	isNear      bool // the process is near the front of the list, so it may block
	processes   int  // how many processes have checked in lately
	longestWait time.Duration
}

// errNotListed means that the waiter list does not have the process.
var errNotListed = errors.New("not in the waiter list")

// Each waiter list is identified by a decimal number. At the default urgency, that number is the size of the limit, or
// 0 for a lock. At other urgencies, the size is prefixed with urgencyOffset plus the level: 520000000004 is the list of
// level 2 for a limit of 4. A group other than 0 is a further prefix, before the level.
const (
	urgencyOffset = 50
	urgencyFactor = 10_000_000_000 // above any number of permits
	groupFactor   = 100 * urgencyFactor
)

func listNumber(permits int, level urgency.Level, group uint16) int64 {
	if level == urgency.Default {
		return int64(permits)
	}
	return int64(group)*groupFactor + int64(urgencyOffset+level)*urgencyFactor + int64(permits)
}

func parseListNumber(number int64) (permits int, level urgency.Level, group int64) {
	if number >= urgencyFactor {
		level = urgency.Level(number%groupFactor/urgencyFactor - urgencyOffset)
	}
	return int(number % urgencyFactor), level, number / groupFactor
}

// moreUrgentList returns the number of the most urgent nonempty waiter list in stored. It considers only lists that are
// more urgent than w, and have the same limit size and group.
func moreUrgentList(stored string, w waiter) (list int64, found bool) {
	highest := w.rank.Level
	for line := range strings.Lines(stored) {
		var number int64
		_, err := fmt.Sscan(line, &number)
		permits, level, group := parseListNumber(number)
		hasEntries := strings.Contains(line, ":")
		if err == nil && hasEntries && permits == w.permits && group == int64(w.rank.Group) && level > highest {
			list, highest, found = number, level, true
		}
	}
	return list, found
}

// sendCheckIn runs waiters.lua.
func sendCheckIn(ctx context.Context, client redis.Scripter, w waiter, e listEntry, waited time.Duration) (checkInReply, error) {
	args := []any{listNumber(w.permits, e.urgency, e.group), e.id, e.sinceMillis, waited.Milliseconds(), e.countedSecond, w.inProcess}
	reply, err := waitersScript.Run(ctx, client, []string{w.keys.waiters}, args...).Int64Slice()
	if err != nil {
		return checkInReply{}, err
	}
	if len(reply) < 5 {
		return checkInReply{}, errNotListed
	}
	return checkInReply{
		isNear:      reply[0] == 1,
		entry:       listEntry{id: e.id, urgency: e.urgency, group: e.group, sinceMillis: reply[1], countedSecond: reply[2]},
		processes:   int(reply[3]),
		longestWait: time.Duration(reply[4]) * time.Millisecond,
	}, nil
}

// crowdedCalls returns the number of waiting Acquire calls in the stored lists of a name. It returns 0 if all of their
// processes block, because CLIENT LIST then has a more recent count.
func crowdedCalls(stored string) (calls int) {
	hasSleepers := false
	for line := range strings.Lines(stored) {
		var number, second, changed int64
		var current, previous struct{ processes, calls int }
		_, _ = fmt.Sscan(line, &number, &second, &changed, // an unreadable line counts as having no waiters
			&current.processes, &current.calls, &previous.processes, &previous.calls)
		calls += max(previous.calls, current.calls)
		hasSleepers = hasSleepers || max(previous.processes, current.processes) > maxUnordered
	}
	if !hasSleepers {
		return 0
	}
	return calls
}
