// Package memory watches how full the masters of a Redis are.
//
// A Monitor reads INFO memory of each master: twice a minute while the process is idle, once a second while it writes,
// and whenever it has written 1 % of the limit, or 0.25 % from PackFrom on. It decides nothing. Package notifier reclaims
// the memory of events, and package payloads stops storing.
//
// An EvictionGuard rejects the writes of package redisstate that would make Redis evict keys.
//
// Not for deciding whether Redis is available: package health does that.
package memory

import (
	"cmp"
	"math"
	"strconv"
	"strings"
)

// The thresholds at which the plugin starts to save memory, as fractions of a master's memory limit.
// docs/scaling.md#memory describes them to users.
const (
	PackFrom    = 0.70 // the events of ended workflows are compressed, and the statuses of earlier runs are dropped
	HistoryFrom = 0.80 // new payloads go into history
	DeleteFrom  = 0.90 // old events are dropped
	HoldFrom    = 0.95 // new events wait
	RejectFrom  = 0.97 // with an evicting policy, new configs, sessions, states and payloads are rejected
)

// Usage is the memory of one master. The zero value means that it is unknown.
type Usage struct {
	Used      int64 // bytes that count against the limit
	Overhead  int64 // the part of Used that holds no data, such as buffers
	Peak      int64 // most bytes in use since Redis started
	Limit     int64 // bytes; 0 if there is none
	Evicts    bool  // at the limit, Redis evicts keys instead of rejecting writes
	EvictsAny bool  // it also evicts keys without a TTL
}

// Share returns the share of the limit that is in use, or 0 without a limit.
func (u Usage) Share() float64 {
	if u.Limit == 0 {
		return 0
	}
	return float64(u.Used) / float64(u.Limit)
}

// Bytes returns a share of the limit in bytes, rounded up.
func (u Usage) Bytes(share float64) int64 { return int64(math.Ceil(share * float64(u.Limit))) }

func (u Usage) hasRoom() bool { return u.Limit > 0 && u.Share() < HoldFrom }

// ParseUsage reads the reply to INFO memory. fallbackLimit stands in for a missing maxmemory.
func ParseUsage(info string, fallbackLimit int64) Usage {
	fields := make(map[string]string)
	for line := range strings.Lines(info) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(fields[name], 10, 64) // a missing field counts as 0
		return n
	}
	if fields["used_memory"] == "" {
		return Usage{}
	}
	return Usage{
		// Redis does not count the buffers for replicas and for the append-only file against its limit.
		Used:      number("used_memory") - number("mem_not_counted_for_evict"),
		Overhead:  max(number("used_memory_overhead")-number("mem_not_counted_for_evict"), 0),
		EvictsAny: strings.HasPrefix(fields["maxmemory_policy"], "allkeys-"),
		Peak:      number("used_memory_peak"),
		Limit:     cmp.Or(number("maxmemory"), fallbackLimit),
		Evicts:    cmp.Or(fields["maxmemory_policy"], "noeviction") != "noeviction",
	}
}
