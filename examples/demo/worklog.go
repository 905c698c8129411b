package main

import (
	"regexp"
	"strconv"
)

// work summarizes the charges in the workers' log.
type work struct {
	started, maxConcurrent int
	rising                 bool // each fencing token was higher than the one before
}

var logged = regexp.MustCompile(`(?m) (?:charging \d+ with fencing token (\d+)|charged \d+)$`)

// readLog reads the lines that chargeCard logs at its start and its end.
func readLog(log string) work {
	w := work{rising: true}
	var running int
	var lastFence uint64
	for _, match := range logged.FindAllStringSubmatch(log, -1) {
		fenceText := match[1]
		if fenceText == "" { // a charge has ended
			running--
			continue
		}
		running++
		w.started++
		w.maxConcurrent = max(w.maxConcurrent, running)
		fence, err := strconv.ParseUint(fenceText, 10, 64)
		if err != nil || fence <= lastFence {
			w.rising = false
		}
		lastFence = fence
	}
	return w
}
