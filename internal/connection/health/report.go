package health

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// reporter writes metrics and the log of one monitor.
type reporter struct {
	name      string
	address   string
	logger    *slog.Logger
	metrics   *telemetry.Metrics
	poolStats func() *redis.PoolStats

	countedUntil time.Time // the time up to which the current outage was added to the metric; Monitor.mu guards it

	// Only the goroutine of the Monitor uses these.
	countedPool  redis.PoolStats // the pool statistics that the metrics currently include
	firstReason  rediserr.Reason // the reason with which the current outage began
	deniedLogged bool            // the denial of access has been logged in the current outage
	notUp        notUpPeriod
}

// notUpPeriod is a whole or partial outage. It lasts until the state is Up, because a Cluster with an unusable master can
// alternate between Degraded and Down.
type notUpPeriod struct {
	since         time.Time // zero while the state is Up
	failedMasters string    // from the last probe that could name them
	errorLogged   bool
}

// begin adds the monitor to the metrics. All series start at 0, so that Prometheus sees the first
// increase.
func (r *reporter) begin() {
	for _, state := range []State{Unknown, Up, Degraded, Down} {
		r.metrics.HealthState.WithLabelValues(r.name, state.String())
	}
	r.metrics.OutageSeconds.WithLabelValues(r.name)
	for _, why := range rediserr.Reasons() {
		r.metrics.Outages.WithLabelValues(r.name, string(why))
	}
	r.metrics.HealthState.WithLabelValues(r.name, Unknown.String()).Inc()
	r.setPool(redis.PoolStats{})
}

// end removes the monitor from the gauges.
func (r *reporter) end(last State) {
	r.metrics.HealthState.WithLabelValues(r.name, last.String()).Dec()
	r.setPool(redis.PoolStats{Timeouts: r.countedPool.Timeouts})
}

func (r *reporter) countConnections() { r.setPool(*r.poolStats()) }

// setPool brings this client's share of the metrics up to date. It adds differences, because the metrics
// hold the sum of all clients with the same name.
func (r *reporter) setPool(now redis.PoolStats) {
	before := r.countedPool
	r.countedPool = now

	moreIdle := float64(now.IdleConns) - float64(before.IdleConns)
	moreUsed := usedConnections(now) - usedConnections(before)
	// The difference can be negative, because a Cluster client's total falls when it loses a node.
	moreTimeouts := max(float64(now.Timeouts)-float64(before.Timeouts), 0)
	r.metrics.PoolConnections.WithLabelValues(r.name, telemetry.ConnectionsIdle).Add(moreIdle)
	r.metrics.PoolConnections.WithLabelValues(r.name, telemetry.ConnectionsUsed).Add(moreUsed)
	r.metrics.PoolTimeouts.WithLabelValues(r.name).Add(moreTimeouts)
}

// usedConnections returns the number of connections in use. go-redis does not read the total and the idle count at the
// same moment, so a negative difference is possible, and counts as 0.
func usedConnections(s redis.PoolStats) float64 {
	return max(float64(s.TotalConns)-float64(s.IdleConns), 0)
}

// countChange adds a change of the status to the metrics. The duration of an outage is added incrementally while it
// lasts. The caller holds Monitor.mu.
func (r *reporter) countChange(before, now Status) {
	r.metrics.HealthState.WithLabelValues(r.name, before.State.String()).Dec()
	r.metrics.HealthState.WithLabelValues(r.name, now.State.String()).Inc()
	switch {
	case before.State == Down:
		r.metrics.OutageSeconds.WithLabelValues(r.name).Add(time.Since(r.countedUntil).Seconds())
	case now.State == Down:
		r.metrics.Outages.WithLabelValues(r.name, string(now.Reason)).Inc()
	}
	r.countedUntil = time.Now()
}

// log logs the start and the end of an outage, and once in each outage that access is denied.
func (r *reporter) log(ctx context.Context, before, now Status, cause error, neverReached bool) {
	began := now.State == Down && before.State != Down
	if began {
		r.deniedLogged = false
		r.firstReason = now.Reason
	}
	log := r.logger.With("op", "health", "client", r.name)
	switch {
	case now.State == Down && now.Class == rediserr.Denied && !r.deniedLogged:
		r.deniedLogged = true
		const usual = "check user, password, ACL rules and TLS settings of this client " +
			"(REDIS_USERNAME, REDIS_PASSWORD or REDIS_PASSWORD_FILE, REDIS_TLS_CA)"
		log.ErrorContext(ctx, "Redis denied access; waiting activities resume as soon as it accepts the client",
			"redis", r.address, "reason", string(now.Reason), "remedy", cmp.Or(rediserr.RemedyOf(cause), usual))
	case began && neverReached:
		log.ErrorContext(ctx, "this process has never reached Redis; waiting activities resume as soon as it does",
			"redis", r.address, "reason", string(now.Reason), "remedy", "check the address (REDIS_URL, REDIS_LOCK_URLS), and that Redis runs there")
	case began:
		log.WarnContext(ctx, "Redis is unavailable; waiting activities resume as soon as it is back",
			"redis", r.address, "reason", string(now.Reason))
	case before.State == Down && now.State != Down:
		log.InfoContext(ctx, "Redis is back", "reason", string(r.firstReason), "duration", now.Since.Sub(before.Since), "state", now.State.String())
	}
}

// longOutage is longer than a restart, or the failover of a Cluster with Redis' default settings.
const longOutage = 30 * time.Second

// logLongOutage logs one error when a whole or partial outage has lasted for longOutage, and then logs its end.
func (r *reporter) logLongOutage(ctx context.Context, before, now Status, failedMasters string) {
	if now.State == Up {
		if r.notUp.errorLogged && before.State == Degraded { // the method log reports the end of the state Down
			r.logger.InfoContext(ctx, "Redis is back", "op", "health", "client", r.name,
				"reason", string(before.Reason), "duration", now.Since.Sub(r.notUp.since), "state", now.State.String())
		}
		r.notUp = notUpPeriod{}
		return
	}

	r.notUp.since = cmp.Or(r.notUp.since, now.Since)
	r.notUp.failedMasters = cmp.Or(failedMasters, r.notUp.failedMasters)
	if r.notUp.errorLogged || time.Since(r.notUp.since) < longOutage {
		return
	}
	r.notUp.errorLogged = true
	log := r.logger.With("op", "health", "client", r.name, "redis", r.address)
	if r.notUp.failedMasters != "" {
		log = log.With("masters", r.notUp.failedMasters)
	}
	log.ErrorContext(ctx, "Redis or a part of it has been unavailable for 30 s",
		"reason", string(now.Reason), "state", now.State.String())
}
