package sentinel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// errNoMaster starts with "redis: " like the errors of go-redis, so that package rediserr classifies it as an
// outage.
var errNoMaster = errors.New("redis: the sentinels do not know a master with that name; check it in REDIS_URL or REDIS_SENTINEL_MASTER")

// sentinel is one sentinel and its last reply.
type sentinel struct {
	addr       string
	configured bool // it is in the URL; otherwise another sentinel reported it
	client     *redis.Client
	stop       context.CancelFunc

	deniesDetails bool // the sentinel has denied SENTINEL MASTER; only its poll goroutine uses this field

	// Master.mu guards these:
	view              // its last reply
	askedAt time.Time // when the query for that reply was sent; zero before the first reply or failure
	err     error     // why the last query failed
	id      string    // the run id that other sentinels report for addr; empty if they know the sentinel under another address
	peers   string    // the sorted run ids of the other sentinels that it knows
}

// explain adds the sentinel's address or a remedy to the error of a query, so that an operator can act on it.
func (s *sentinel) explain(err error) error {
	if errors.Is(err, redis.Nil) {
		return errNoMaster
	}
	err = fmt.Errorf("sentinel %s: %w", s.addr, err)
	if rediserr.ReasonOf(err) == rediserr.ReasonDenied && !rediserr.IsUnknownCommand(err) {
		return rediserr.WithRemedy(err,
			"the sentinels have their own user and password: check REDIS_SENTINEL_PASSWORD, REDIS_SENTINEL_USERNAME and that user's ACL rules")
	}
	return err
}

// votes reports whether the sentinel counts toward the majority. The sentinels in the URL count even before their first
// reply. Otherwise the first sentinel to reply would be a majority by itself.
func (s *sentinel) votes() bool {
	return s.master != "" || (s.configured && s.err == nil)
}

// repeats reports whether s and other are two addresses of one sentinel, with the same vote. That happens when the URL has
// a DNS name, and the sentinels report each other's IP addresses.
//
// The workers' user may not call SENTINEL MYID. But no sentinel lists itself among its peers, so two sentinels have
// different peers as soon as one of them knows the other.
func (s *sentinel) repeats(other *sentinel) bool {
	areDistinct := s.id != "" && other.id != "" && s.id != other.id
	return !areDistinct && s.peers != "" && s.peers == other.peers && s.master == other.master
}

// withoutRepeats returns each sentinel once, under the address with the newest reply.
func withoutRepeats(sentinels []*sentinel) []*sentinel {
	distinct := make([]*sentinel, 0, len(sentinels))
	for _, s := range sentinels {
		if i := slices.IndexFunc(distinct, s.repeats); i < 0 {
			distinct = append(distinct, s)
		} else if s.askedAt.After(distinct[i].askedAt) {
			distinct[i] = s
		}
	}
	return distinct
}

// majority returns the master that more than half of the voting sentinels report. reportedAt tells how fresh that
// result is: a majority has reported the master in reply to queries sent at that time or later.
func majority(sentinels []*sentinel) (addr string, reportedAt time.Time, found bool) {
	voters := 0
	votes := make(map[string][]time.Time) // for each master, the query times of the sentinels that report it
	for _, s := range withoutRepeats(sentinels) {
		if s.votes() {
			voters++
		}
		if s.master != "" {
			votes[s.master] = append(votes[s.master], s.askedAt)
		}
	}

	needed := voters/2 + 1
	for addr, times := range votes {
		if len(times) >= needed {
			slices.SortFunc(times, time.Time.Compare)
			newestMajority := times[len(times)-needed:]
			return addr, newestMajority[0], true
		}
	}
	return "", time.Time{}, false
}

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
