package redisstate

import (
	"context"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/connection/health"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// HealthState reports whether Redis can be used.
type HealthState int

// HealthState is converted to and from health.State, so both must list their values in the same order.

// The values of HealthState.
const (
	// HealthUnknown means that Redis has not responded yet, or that Health was not started.
	HealthUnknown HealthState = iota
	// HealthUp means that Redis responds and accepts writes.
	HealthUp
	// HealthDegraded means that an operation failed and it is not yet clear whether this is an outage, or that some
	// masters of a Cluster are unreachable or reject writes.
	HealthDegraded
	// HealthDown means that Redis is unavailable to this connection. Work that needs it should wait.
	HealthDown
)

// String returns the state's name in logs and metrics: unknown, up, degraded, down.
func (s HealthState) String() string { return health.State(s).String() }

// HealthStatus is the current state of Health, with its start time and reason.
type HealthStatus struct {
	State HealthState
	// Since is when the state started. It is the zero time before the first reply.
	Since time.Time
	// Reason is connection, timeout, loading, busy, readonly, oom, denied or another fixed word.
	// It is empty while Redis is up.
	Reason string
	// Denied reports whether the reason is the user, the password, the ACL rules or TLS, so
	// that an operator has to act.
	Denied bool
}

// Health tracks whether the Redis of a [Conn] can be used. It watches the results of the client's operations, and
// writes a small probe value while the client is idle. It logs the start and the end of an outage once each, and
// counts outages (docs/monitoring.md#health).
//
// The application's own client is watched only with [Options.InstrumentClient]; otherwise only Health's own writes
// count. Health is safe for concurrent use.
type Health struct {
	monitor *health.Monitor

	monitorPart
}

// monitorPart gives package worker the monitor of a Health.
type monitorPart = private.Part[*health.Monitor]

// Start starts monitoring in the background and returns immediately. While Redis is up, Health writes at most once
// per second. Conn.Close stops it. Calling Start again has no effect.
func (h *Health) Start() { h.monitor.Start() }

// Status returns the current state.
func (h *Health) Status() HealthStatus {
	s := h.monitor.Status()
	return HealthStatus{State: HealthState(s.State), Since: s.Since, Reason: string(s.Reason), Denied: s.Class == rediserr.Denied}
}

// Changed returns a channel that is closed at the next change of the state. Call it before Status, so that you do
// not miss a change.
func (h *Health) Changed() <-chan struct{} { return h.monitor.Changed() }

// Available reports whether the state is not HealthDown, so that work that needs Redis can run.
func (h *Health) Available() bool { return h.monitor.Available() }

// AwaitAvailable waits until the state is not HealthDown. It returns the error of ctx if ctx is done first.
func (h *Health) AwaitAvailable(ctx context.Context) error { return h.monitor.AwaitAvailable(ctx) }
