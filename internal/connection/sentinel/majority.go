package sentinel

import (
	"errors"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

var errDisagree = errors.New("redis: the sentinels report different masters; a failover is in progress, or they cannot reach each other")

// record stores a sentinel's reply to a query that was sent at askedAt, and follows the majority.
func (m *Master) record(s *sentinel, askedAt time.Time, answer view, err error) {
	m.mu.Lock()
	oldAddr, noneRespondedBefore := m.addr, m.noneResponds
	s.askedAt = askedAt
	s.view = answer
	s.err = err
	m.countVotes()
	newAddr, noneResponds := m.addr, m.noneResponds
	close(m.answered)
	m.answered = make(chan struct{})
	m.mu.Unlock()

	switch {
	case oldAddr == "": // no master was known, and the errors of commands explain why
	case newAddr != oldAddr:
		m.options.Log.Info("The sentinels have replaced the master of Redis", "op", "sentinel", "old", oldAddr, "new", newAddr)
	case noneResponds && !noneRespondedBefore:
		m.options.Log.Warn("No sentinel responds; the client stays with the last master, and would miss a failover", "op", "sentinel", "master", newAddr)
	}
}

// countVotes updates the state from the last replies of all sentinels. The caller holds mu.
func (m *Master) countVotes() {
	m.noneResponds = !slices.ContainsFunc(m.sentinels, (*sentinel).votes)
	if addr, reportedAt, found := majority(m.sentinels); found {
		m.follow(addr)
		m.reportedAt = reportedAt
	}

	failingOver := slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.replaces(m.addr) })
	switch {
	case !failingOver:
		m.failoverWaitEnd = time.Time{}
	case m.failoverWaitEnd.IsZero(): // it has just started
		m.failoverWaitEnd = time.Now().Add(maxFailoverWait)
	}
}

// votes reports whether the sentinel counts toward the majority. Those in the URL count even before their first
// reply, or the quickest would decide alone.
func (s *sentinel) votes() bool {
	return s.master != "" || (s.configured && s.err == nil)
}

// majority returns the master that more than half of the voting sentinels report, and a time since which that many
// have reported it.
func majority(sentinels []*sentinel) (addr string, reportedAt time.Time, found bool) {
	voters := 0
	votes := make(map[string][]time.Time) // by master: when each of its sentinels was queried
	for _, s := range sentinels {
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

// follow makes addr the master, and closes the connections to the previous one. The caller holds mu.
func (m *Master) follow(addr string) {
	if addr == m.addr {
		return
	}
	if m.addr != "" {
		m.usableFrom = time.Now().Add(trustFor)
	}
	m.addr = addr
	for c := range m.conns {
		c.abort(errReplaced)
	}
}

// whyUnknown returns an error if no master is known, although all sentinels in the URL have responded or failed.
// The caller holds mu.
func (m *Master) whyUnknown() error {
	firstAnswerPending := func(s *sentinel) bool { return s.configured && s.askedAt.IsZero() }
	if m.addr != "" || slices.ContainsFunc(m.sentinels, firstAnswerPending) {
		return nil
	}
	if !m.noneResponds {
		return errDisagree
	}

	var why error
	for _, s := range m.sentinels {
		refuses := rediserr.IsReply(s.err) || errors.Is(s.err, errNoMaster) // more informative than a failed connection
		if why == nil || refuses {
			why = s.err
		}
	}
	return why
}
