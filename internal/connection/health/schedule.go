package health

import (
	"context"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// idleEvery is the time between two probes of an idle client while Redis is up.
	idleEvery = time.Second
	// retryEvery is the time between two probes while Redis is down, and after a failure that is
	// not confirmed as an outage.
	retryEvery = 100 * time.Millisecond
	// slowEvery is the time between two probes while some masters are unusable, or while Redis
	// denies access: each probe then adds an entry to the server's ACL LOG.
	slowEvery = 500 * time.Millisecond
)

// run is the goroutine of the Monitor. It probes until Close.
func (m *Monitor) run() {
	defer func() { m.report.end(m.Status().State) }()
	var (
		wait          time.Duration // until the next round
		lastProbeAt   time.Time     // when the last probe ended
		trafficFailed bool          // since the last probe
	)
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-m.probeWanted:
			trafficFailed = true
			wait = retryEvery - time.Since(lastProbeAt) // keep the interval between probes, no matter how fast traffic fails
			continue
		case <-time.After(wait):
		}

		trafficAnswered := m.answered.Swap(false)
		up := m.Status().State == Up
		if up {
			m.report.countConnections() // only while Redis is up: PoolStats of a Cluster client may query the slots
		}
		if up && trafficAnswered && !trafficFailed { // the traffic shows that Redis works
			wait = idleEvery
			continue
		}

		wait = m.probeOnce()
		lastProbeAt = time.Now()
		trafficFailed = false
	}
}

// probeNow asks run for a probe. It does not block.
func (m *Monitor) probeNow() {
	select {
	case m.probeWanted <- struct{}{}:
	default:
	}
}

// probeOnce runs a probe, updates the state, and returns the time until the next one.
func (m *Monitor) probeOnce() time.Duration {
	ctx, cancel := context.WithTimeout(m.ctx, probeTimeout)
	defer cancel()
	r := m.probe(ctx)
	if m.ctx.Err() != nil { // interrupted by Close
		return idleEvery
	}
	before, now := m.recordProbe(r)
	m.report.log(m.ctx, before, now, r.err) // outside of the lock: commands never wait for the log
	return untilNextProbe(now, r)
}

func untilNextProbe(now Status, last result) time.Duration {
	denied := now.Class == rediserr.Denied && !last.usable
	someMastersDown := now.State == Degraded && last.usable
	switch {
	case now.State == Up:
		return idleEvery
	case denied, someMastersDown:
		return backoff.Jitter(slowEvery)
	default:
		return backoff.Jitter(retryEvery)
	}
}
