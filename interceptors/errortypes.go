package interceptors

// Types of the ApplicationErrors that this package returns to Temporal. They
// are part of the public contract: retry policies may name them.
const (
	// RedisUnavailable: Redis could not serve the attempt for a reason that
	// passes. Retryable, benign, with a next-retry delay.
	RedisUnavailable = "RedisUnavailable"
	// RedisDenied: wrong password, missing ACL permission or TLS trust, after a
	// good start of the worker. Retryable, since an operator is changing
	// something.
	RedisDenied = "RedisDenied"
	// LockContended: another activity held the lock until the wait timed out, the attempt was
	// paused or reset, or its worker stopped. Retryable, benign, with a next-retry delay.
	LockContended = "LockContended"
	// LeaseLost: the lease ended while the activity ran; its result is not
	// used. Retryable.
	LeaseLost = "LeaseLost"
	// ConfigNotFound: the config that the ref names is not in Redis, and this
	// worker's redisstate.Options.Source did not bring it back. Retryable, with a
	// next-retry delay, since another worker or the program may save it.
	ConfigNotFound = "ConfigNotFound"
	// ConfigTooNew: the config was written by a newer release of this module,
	// as happens in a rolling upgrade. Retryable, since an upgraded worker can
	// read it.
	ConfigTooNew = "ConfigTooNew"
	// ConfigKeyUnknown: the config is encrypted under a key that this worker does
	// not have, as happens in a rotation of keys. Retryable, since another worker
	// may have it.
	ConfigKeyUnknown = "ConfigKeyUnknown"
	// LockKeyUnknown: the policy names a function that this worker's Options.LockKeys
	// do not have, as happens in a rolling upgrade of the program. Retryable, since
	// another worker may have it.
	LockKeyUnknown = "LockKeyUnknown"
	// ConfigUnusable: the config, its ref or the header cannot be used as it
	// is. Not retryable.
	ConfigUnusable = "ConfigUnusable"
	// PolicyInvalid: the policy asks for something that this kind of activity
	// cannot have. Not retryable.
	PolicyInvalid = "PolicyInvalid"
	// TimedOut: workers before version 0.4 report a time-out so. It wraps the temporal.TimeoutError.
	// Now the server reports all time-outs, as without the plugin.
	TimedOut = "TimedOut"
	// WorkerNotRunning: an activity began before the worker had started or after it had stopped.
	// Retryable.
	WorkerNotRunning = "WorkerNotRunning"
	// WorkerBusy: the worker has taken the attempt while others waited, and then had no slot for it.
	// Retryable, benign, with a next-retry delay.
	WorkerBusy = "WorkerBusy"
)
