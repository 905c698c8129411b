package notifier

import (
	"errors"
	"time"
)

// Stream events bypass the queue, and an engine waits for each of them. If each waited for Timeout during an outage, the
// engine's task would time out. So they fail immediately while the line of their master has an outage.

const (
	// minOutage is how long after a failure stream events are still sent. After a sporadic error, the line's sender succeeds
	// within that time, so no further event is lost.
	minOutage = 250 * time.Millisecond
	// probeEvery is the time between two probes while stream events are rejected. The line's sender finds the end of an
	// outage too, but up to Timeout later if its request was lost.
	probeEvery = 500 * time.Millisecond
)

// streamOutage is what the outage of a line means for stream events. The zero value lets them pass.
type streamOutage struct {
	err      error
	since    time.Time
	probedAt time.Time
}

// note records the first failure. It ignores a denial, which is quick and may concern only one channel.
func (o *streamOutage) note(err error) {
	if o.err == nil && errors.Is(err, ErrUnavailable) {
		*o = streamOutage{err: err, since: time.Now()}
	}
}

// streamFailed reports a failed stream event to the line of its master. If there is no line, it starts one with a
// probe, which the sender retries like any other batch.
func (q *queue) streamFailed(workflowID string, err error) {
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
	}
}

// checkStream returns the outage of a stream's master, or nil. During an outage it calls probe in the background, and
// lets stream events pass again if that succeeds.
func (q *queue) checkStream(workflowID string, probe func(workflowID string) bool) error {
	to := route{master: q.masterOf(workflowID)}
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lines[to]
	if l == nil || l.streams.err == nil || time.Since(l.streams.since) < minOutage {
		return nil
	}
	if time.Since(l.streams.probedAt) >= probeEvery {
		l.streams.probedAt = time.Now()
		go func() {
			if probe(workflowID) {
				q.resumeStreams(l)
			}
		}()
	}
	return l.streams.err
}

func (q *queue) resumeStreams(l *line) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l.streams = streamOutage{}
}
