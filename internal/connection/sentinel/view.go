package sentinel

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// view is a sentinel's reply.
type view struct {
	master string // host:port; empty before the first reply, and after an error
	// details is the reply to SENTINEL MASTER, if the user may query it. During a failover, the leading sentinel's
	// reply describes the old master until the end.
	details map[string]string
}

func (v view) hasFlag(flag string) bool {
	return slices.Contains(strings.Split(v.details["flags"], ","), flag)
}

// replaces reports whether the sentinel leads a failover of the master at addr.
func (v view) replaces(addr string) bool {
	described := net.JoinHostPort(v.details["ip"], v.details["port"])
	awaitsElection := v.details["failover-state"] == "wait_start" && !v.hasFlag("force_failover")
	return described == addr && v.hasFlag("failover_in_progress") && !awaitsElection
}

// longestSilence is how long a healthy master may take between two replies to a sentinel's PING.
// Sentinels send one a second.
const longestSilence = 1500 * time.Millisecond

// failing reports whether the sentinel does not reach its master, or is replacing it.
func (v view) failing() bool {
	msSinceReply, _ := strconv.ParseInt(v.details["last-ok-ping-reply"], 10, 64)
	silent := msSinceReply > longestSilence.Milliseconds()
	return silent || v.hasFlag("disconnected") || v.hasFlag("s_down") || v.hasFlag("failover_in_progress")
}
