package notifier

import (
	"errors"
	"time"
)

// Stream events bypass the queue, and Compozy's engine waits for each of them. If each waited for Timeout during an
// outage, the engine's task would time out. So they fail immediately while the line of their master has an outage.

const (
	// minOutage is how long after a failure stream events are still sent. After a sporadic error, the line's sender succeeds
	// within that time, so no further event is lost.
	minOutage = 250 * time.Millisecond
	// probeEvery is the time between two probes while stream events are rejected. The line's sender finds the end of an
	// outage too, but up to Timeout later if its request was lost.
	probeEvery = 500 * time.Millisecond
)

// streamOutage is the failure because of which stream events for a master are rejected immediately. With the zero value
// they are sent.
type streamOutage struct {
	err   error
	since time.Time
}

// note records the first failure. It ignores a denial, which is quick and may concern only one channel.
func (o *streamOutage) note(err error) {
	if o.err == nil && errors.Is(err, ErrUnavailable) {
		*o = streamOutage{err: err, since: time.Now()}
	}
}

// streamFailed reports a failed stream event to the line of its master. If there is no line, it starts one with a
// probe, which the sender retries like any other batch.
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

// checkStream returns the outage of a stream's master, or nil.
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

// startProbes probes in the background until the line's outage is over, so that a stream that is quiet meanwhile loses no
// event afterwards. The caller holds mu.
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
