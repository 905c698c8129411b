package telemetry

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics are all collectors of the module. Counters start at 0 for each value of their labels, so that alerts notice
// the first increase. If this package does not know the label values, the package that does creates those series.
// redis_cache_hits and redis_cache_misses lack the usual suffix _total; dashboards depend on these names.
type Metrics struct {
	CacheHits, CacheMisses, CacheBypass *prometheus.CounterVec
	StateCache                          *prometheus.CounterVec
	SourceLoads, TTLExtensions, KeyUses *prometheus.CounterVec

	SweepAge *SweepAge

	OpDuration             *prometheus.HistogramVec
	HealthState            *prometheus.GaugeVec
	Outages, OutageSeconds *prometheus.CounterVec
	PoolConnections        *prometheus.GaugeVec
	PoolTimeouts           *prometheus.CounterVec
	EvictingServers        *prometheus.GaugeVec

	MemoryUsed    prometheus.Gauge
	LogsReclaimed *prometheus.CounterVec
	LogsLost      *prometheus.CounterVec

	LockContention        prometheus.Counter
	LockAcquire, LockLost *prometheus.CounterVec
	LockWait, LockHold    prometheus.Histogram
	AwaitedHoldAge        *RecentMax

	QueuePermits, QueueLimit               *prometheus.GaugeVec
	QueueBudget, QueueDebt                 *prometheus.GaugeVec
	QueueTokens, QueueRefunds, QueuePaused *prometheus.CounterVec

	ProviderRequests, ProviderRejections, ProviderStalls, ProviderWait *prometheus.CounterVec

	PubSubMsgs, PublishErrors *prometheus.CounterVec
	PubSubLatency             prometheus.Histogram
	PublishLatency            prometheus.Histogram
	PublishBuffer             prometheus.Gauge
	PublishDrops              prometheus.Counter

	ActivityRetries, ActivityPause *prometheus.CounterVec
	ActivityConfigFailures         *prometheus.CounterVec
	ActivitiesHolding              prometheus.Gauge
	ActivityLockWait               prometheus.Histogram
}

// fastBuckets are for operations of Redis and the near cache: 50 µs to 5 s.
var fastBuckets = []float64{.00005, .0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .2, .5, 1, 2.5, 5}

// slowBuckets are for the times for which locks are waited for and held: 1 ms to 10 min.
var slowBuckets = []float64{.001, .005, .025, .1, .5, 1, 2.5, 5, 10, 30, 60, 120, 300, 600}

// backlogBuckets are for waits behind a backlog: 1 ms to 1 day.
var backlogBuckets = slices.Concat(slowBuckets, []float64{1800, 3600, 3 * 3600, 8 * 3600, 24 * 3600})

func newMetrics(reg prometheus.Registerer) (*Metrics, error) {
	r := &registrar{reg: reg}
	m := &Metrics{
		// Configs and cached states.
		CacheHits: r.counters("redis_cache_hits",
			"Reads of configs and states that a cache answered.", "cache", CacheNear, CacheRedis, CacheState),
		CacheMisses: r.counters("redis_cache_misses",
			"Reads of configs and states that a cache could not answer.", "cache", CacheNear, CacheRedis, CacheState),
		CacheBypass: r.counters("redis_cache_bypass_seconds_total",
			"Time during which reads bypassed a cache: near, while invalidations did not arrive; state, in loads whose result could not be cached.",
			"cache", CacheNear, CacheState),
		SourceLoads: r.counters("redis_source_loads_total",
			"Loads of missing configs from redisstate.Options.Source, by outcome.",
			"outcome", SourceLoaded, SourceUnsaved, SourceMissing, SourceMismatch, SourceFailed),
		TTLExtensions: r.counters("redis_ttl_extensions_total",
			"Extensions of times to live by reads, by outcome.", "outcome", ExtensionSent, ExtensionFailed, ExtensionMissing),
		KeyUses: r.counterVec("redis_encryption_key_uses_total",
			"Values encrypted and decrypted, by the id of the key, and reads of unencrypted values.", "key", "use"),
		StateCache: r.counters("redis_state_cache_total",
			"Events of the cache of states, without hits and misses.",
			"event", StateStale, StateBypass, StateInvalidated, StateUnfit, StateRefused, StateUnknown, StateUnconfirmed),

		// Locks.
		LockContention: r.counter("redis_lock_contention_total",
			"Lock acquisitions that found the lock held by another owner."),
		LockAcquire: r.counters("redis_lock_acquire_total",
			"Lock acquisitions, by outcome.", "outcome", LockAcquired, LockContended, LockUnavailable, LockCanceled, LockFailed),
		LockWait: r.histogram("redis_lock_wait_seconds",
			"Time from the request for a lock to its grant.", slowBuckets),
		LockHold: r.histogram("redis_lock_hold_seconds",
			"Time from the grant of a lock to its release or loss.", slowBuckets),
		LockLost: r.counters("redis_lock_lost_total",
			"Leases that ended before their release, by reason.", "reason", LostExpired, LostGone, LostDeadline, LostSuspended, LostClosed),
		AwaitedHoldAge: register(r, newRecentMax("redis_awaited_hold_age_seconds",
			"Age of the oldest hold of RunLocked or RunLimited that this process waits for; 0 if none is older than 25 s.")),

		// Events.
		PubSubMsgs: r.counters("redis_pubsub_msgs_total",
			"Events published to and received from Redis pub/sub.", "direction", Published, Received),
		PubSubLatency: r.histogram("redis_pubsub_latency_seconds",
			"Time from an event's creation to its reception by a subscriber.", fastBuckets),
		PublishLatency: r.histogram("redis_publish_latency_seconds",
			"Time from when the publisher gets an event until Redis has published it.", fastBuckets),
		PublishBuffer: r.gauge("redis_publish_buffer_events",
			"Events waiting in the background publisher."),
		PublishDrops: r.counter("redis_publish_dropped_total",
			"Events dropped because the publisher's buffer was full, or Redis nearly so."),
		PublishErrors: r.counters("redis_publish_errors_total",
			"Failed attempts to publish, by class of error.", "class"),

		// Activities.
		ActivityRetries: r.counters("redis_activity_retries_total",
			"Activity attempts that ended with a retryable error because of Redis or a lock, by type of error.", "type"),
		ActivitiesHolding: r.gauge("redis_activities_holding",
			"Activity attempts that wait for Redis."),
		ActivityLockWait: r.histogram("redis_activity_lock_wait_seconds",
			"Time until an activity held all its locks and permits of WithLimit, over all its requeues.", backlogBuckets),
		ActivityPause: r.counters("redis_activity_pause_seconds_total",
			"Time that activities waited for Redis or a lock: hold, in the worker; retry, until their next attempt.",
			"layer", PauseHold, PauseRetry),

		// Connections.
		OpDuration: r.histogramVec("redis_operation_duration_seconds",
			"Duration of Redis commands and pipelines.", fastBuckets, "op", "outcome"),
		HealthState: r.gaugeVec("redis_health_state",
			"Number of clients with this name in the state; with one plugin in the process, 1 for the current state and 0 for the others.",
			"client", "state"),
		Outages: r.counterVec("redis_outages_total",
			"Outages of Redis that this client detected, by their first cause.", "client", "reason"),
		OutageSeconds: r.counters("redis_outage_seconds_total",
			"Duration of the outages of Redis that this client detected.", "client"),
		PoolConnections: r.gaugeVec("redis_pool_connections",
			"Open connections of the client's pool, by state.", "client", "state"),
		PoolTimeouts: r.counters("redis_pool_timeouts_total",
			"Operations that got no connection from the client's pool in time.", "client"),
		EvictingServers: r.gaugeVec("redis_evicting_servers",
			"Servers of the client that evict keys when their memory is full, as found at the start.", "client"),
	}
	m.registerExpiry(r)
	m.registerQueueLimits(r)
	m.registerProviders(r)
	m.registerMemory(r)
	return m, r.err
}

// registerExpiry registers the metrics that show that configs are about to expire, or are gone.
func (m *Metrics) registerExpiry(r *registrar) {
	m.SweepAge = register(r, newSweepAge())
	m.ActivityConfigFailures = r.counters("redis_activity_config_failures_total",
		"Activity attempts that failed because a config is gone, by reason.", "reason", ConfigNotFound, ConfigMismatch)
}

// registerQueueLimits registers the metrics of queue limits. The label task_queue has few values: only the queues that
// the program's options name.
func (m *Metrics) registerQueueLimits(r *registrar) {
	m.QueuePermits = r.gaugeVec("redis_queue_limit_permits_in_use",
		"Activities of this process that run under the limit of the task queue.", "task_queue")
	m.QueueLimit = r.gaugeVec("redis_queue_limit_permits",
		"Concurrency of the task queue over all workers, after an operator's override.", "task_queue")
	m.QueueBudget = r.gaugeVec("redis_queue_limit_tokens_per_minute",
		"Token budget of the task queue over all workers, after an operator's override; 0 without one.", "task_queue")
	m.QueueDebt = r.gaugeVec("redis_queue_limit_debt_tokens",
		"Tokens by which all workers have overdrawn the budget of the task queue.", "task_queue")
	m.QueueTokens = r.counterVec("redis_queue_limit_tokens_spent_total",
		"Tokens that activities of this process have spent, without refunds.", "task_queue")
	m.QueueRefunds = r.counterVec("redis_queue_limit_tokens_refunded_total",
		"Tokens that activities of this process have refunded by spending a negative number.", "task_queue")
	m.QueuePaused = r.counterVec("redis_queue_limit_paused_seconds_total",
		"Time during which the limit let nothing start, by reason: budget, backoff or operator.", "task_queue", "reason")
}

// registerProviders registers the metrics of the Transport. Package accounts limits the number of values of the label host.
func (m *Metrics) registerProviders(r *registrar) {
	m.ProviderRequests = r.counterVec("redis_provider_requests_total",
		"Requests that the Transport has sent, including those that it has sent again.", "host")
	m.ProviderRejections = r.counterVec("redis_provider_rejections_total",
		"Requests that a provider has rejected, by HTTP status.", "host", "status")
	m.ProviderStalls = r.counterVec("redis_provider_stalled_rejections_total",
		"Rejections for accounts that have accepted no request for three minutes or more.", "host")
	m.ProviderWait = r.counterVec("redis_provider_wait_seconds_total",
		"Time that requests have waited in the Transport.", "host")
}

// registerMemory registers the metrics of Redis' memory.
func (m *Metrics) registerMemory(r *registrar) {
	m.MemoryUsed = r.gauge("redis_memory_used_ratio",
		"Share of its memory limit that the fullest master uses; 0 if no limit is known.")
	m.LogsReclaimed = r.counters("redis_event_logs_reclaimed_total",
		"Event logs of workflows that this process has packed, pruned, shortened or deleted to free memory.",
		"action", LogPacked, LogPruned, LogShortened, LogDeleted)
	m.LogsLost = r.counters("redis_event_logs_lost_total",
		"Event logs of failed or running workflows that this process has deleted to free memory.",
		"state", LogOfFailed, LogOfRunning)
}
