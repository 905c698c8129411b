package notifier

import (
	"errors"
	"time"
)

// Stream events bypass the queue, and Compozy's engine waits for each of them. If each waited for Timeout during an
// outage, the engine's task would time out. So they fail immediately while their master is known to be unavailable.

const (
	// minOutage is how long an outage must last before stream events are rejected without being sent. After a sporadic
	// error, the master's sender goroutine succeeds within that time, so no further event is lost.
	minOutage = 250 * time.Millisecond
	// probeEvery is the time between two probes while stream events are rejected. The line's sender finds the end of an
	// outage too, but up to Timeout later if its request was lost.
	probeEvery = 500 * time.Millisecond
)

// streamOutage records a master's outage, during which its stream events are rejected immediately. The zero value means
// that there is no outage.
type streamOutage struct {
	err   error
	since time.Time
}

// note records err as the start of an outage, unless one is already recorded. It ignores ACL denials, because they do
// not keep the caller waiting and may concern only one channel.
func (o *streamOutage) note(err error) {
	if o.err == nil && errors.Is(err, ErrUnavailable) {
		*o = streamOutage{err: err, since: time.Now()}
	}
}

// streamFailed records the failure of a stream event in the line of its master. If the master has no line, streamFailed
// creates one with an empty batch, which the sender retries until the master responds.
func (q *queue) streamFailed(workflowID string, err error, probe streamProbe) {
	q.mu.Lock()
	defer q.mu.Unlock()
	to := route{master: q.masterOf(workflowID)}
	if q.lines[to] == nil && q.backlogs[workflowID] == nil {
		q.backlogs[workflowID] = &backlog{workflowID: workflowID, sending: &batch{workflowID: workflowID}}
		q.lineUp(q.backlogs[workflowID])
	}
	if l := q.lines[to]; l != nil {
		l.streams.note(err)
		signal(l.urgent)
		q.startProbes(l, workflowID, probe)
	}
}

// checkStream returns an error if the stream's master has been unavailable for at least minOutage.
func (q *queue) checkStream(workflowID string, probe streamProbe) error {
	to := route{master: q.masterOf(workflowID)}
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lines[to]
	if l == nil || l.streams.err == nil || time.Since(l.streams.since) < minOutage {
		return nil
	}
	q.startProbes(l, workflowID, probe)
	return l.streams.err
}

// streamProbe reports whether stream events may be sent again. If not, it returns only after probeEvery, so that the
// caller can loop.
type streamProbe func(workflowID string) bool

// startProbes probes the master in the background until its outage is over. The recovery is thus noticed even while no
// stream publishes, and the next stream event is not rejected needlessly. The caller holds mu.
func (q *queue) startProbes(l *line, workflowID string, probe streamProbe) {
	if l.isProbing || l.streams.err == nil {
		return
	}
	l.isProbing = true
	go func() {
		for isFailing := true; isFailing; {
			isFailing = q.noteProbe(l, probe(workflowID))
		}
	}()
}

func (q *queue) noteProbe(l *line, hasSucceeded bool) (isFailing bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if hasSucceeded {
		l.streams = streamOutage{}
	}
	l.isProbing = l.streams.err != nil
	return l.isProbing
}
