package sentinel

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// view is a sentinel's answer.
type view struct {
	master string // host:port; empty before the first answer, and after an error
	// details is the reply to SENTINEL MASTER, if the user may ask for it. During a fail-over, that
	// of the leading sentinel describes the old master until the end.
	details map[string]string
}

func (v view) hasFlag(flag string) bool {
	return slices.Contains(strings.Split(v.details["flags"], ","), flag)
}

// replaces reports whether the sentinel leads a fail-over of the master at addr. One that only waits for
// its election does not.
func (v view) replaces(addr string) bool {
	if !v.hasFlag("failover_in_progress") || net.JoinHostPort(v.details["ip"], v.details["port"]) != addr {
		return false
	}
	return v.details["failover-state"] != "wait_start" || v.hasFlag("force_failover")
}

// silentFor is for how long a master has not answered a sentinel's PING, if it fails. Sentinels send one a second.
const silentFor = 1500 * time.Millisecond

// failing reports whether the sentinel does not reach its master, or is replacing it.
func (v view) failing() bool {
	sinceLastReply, _ := strconv.ParseInt(v.details["last-ok-ping-reply"], 10, 64)
	return v.hasFlag("disconnected") || v.hasFlag("s_down") || v.hasFlag("failover_in_progress") || sinceLastReply > silentFor.Milliseconds()
}

// Opinion is what the sentinels think of the master.
type Opinion int

// The opinions.
const (
	NoSentinel Opinion = iota // none answers
	Withheld                  // they answer, but this user may not ask for details
	Reachable                 // the master answers them
	Failing                   // it does not answer them either, or they are replacing it
)

// Opinion returns what the sentinels last said of the master, and its address. It explains a failed check.
func (m *Master) Opinion() (opinion Opinion, addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.addr == "" || m.unwatched:
		return NoSentinel, m.addr
	case slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.failing() }):
		return Failing, m.addr
	case slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.details != nil }):
		return Reachable, m.addr
	}
	return Withheld, m.addr
}
