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
	name         string
	logger       *slog.Logger
	metrics      *telemetry.Metrics
	stats        func() *redis.PoolStats // of the client's pool
	countedUntil time.Time               // until when the metric includes the current outage
	deniedLogged bool                    // the log has said in the current outage that Redis denies access
	reason       rediserr.Reason         // with which the current outage began
	pool         redis.PoolStats         // as last added to the metrics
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
	r.addConnections(redis.PoolStats{})
}

// end removes the monitor from the gauges.
func (r *reporter) end(last State) {
	r.metrics.HealthState.WithLabelValues(r.name, last.String()).Dec()
	r.addConnections(redis.PoolStats{Timeouts: r.pool.Timeouts})
}

func (r *reporter) countConnections() { r.addConnections(*r.stats()) }

// addConnections adds the changes in the client's pool to the metrics. They hold the sum of all
// clients with the same name.
func (r *reporter) addConnections(now redis.PoolStats) {
	// At least 0: go-redis does not read the two numbers at the same moment.
	used := func(s redis.PoolStats) float64 { return max(float64(s.TotalConns)-float64(s.IdleConns), 0) }
	r.metrics.PoolConnections.WithLabelValues(r.name, telemetry.ConnectionsIdle).Add(float64(now.IdleConns) - float64(r.pool.IdleConns))
	r.metrics.PoolConnections.WithLabelValues(r.name, telemetry.ConnectionsUsed).Add(used(now) - used(r.pool))
	// The number decreases when a Cluster loses a node.
	r.metrics.PoolTimeouts.WithLabelValues(r.name).Add(max(float64(now.Timeouts)-float64(r.pool.Timeouts), 0))
	r.pool = now
}

// count adds a change of the status to the metrics. The duration of an outage is added bit by bit
// while it lasts. The caller holds Monitor.mu.
func (r *reporter) count(before, now Status) {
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

// log logs the beginning and the end of an outage, and once in each that access is denied. Only
// the goroutine of the probes calls it.
func (r *reporter) log(ctx context.Context, before, now Status, cause error) {
	began := now.State == Down && before.State != Down
	if began {
		r.deniedLogged, r.reason = false, now.Reason
	}
	log := r.logger.With("op", "health", "client", r.name)
	switch {
	case now.State == Down && now.Class == rediserr.Denied && !r.deniedLogged:
		r.deniedLogged = true
		const usual = "check user, password, ACL rules and TLS settings of this client (REDIS_USERNAME, REDIS_PASSWORD, REDIS_TLS_CA)"
		log.ErrorContext(ctx, "Redis refuses access; waiting activities continue as soon as it accepts the client",
			"reason", string(now.Reason), "remedy", cmp.Or(rediserr.RemedyOf(cause), usual))
	case began:
		log.WarnContext(ctx, "Redis is away; waiting activities continue as soon as it is back", "reason", string(now.Reason))
	case before.State == Down && now.State != Down:
		log.InfoContext(ctx, "Redis is back", "reason", string(r.reason), "duration", now.Since.Sub(before.Since))
	}
}
