package interceptors

// Types of the ApplicationErrors that this package returns to Temporal. They
// are part of the public contract: retry policies may name them.
const (
	// RedisUnavailable: Redis could not serve the attempt because of a transient error. Retryable, benign, with a
	// next-retry delay.
	RedisUnavailable = "RedisUnavailable"
	// RedisDenied: Redis denied access after the worker had started: a wrong password, a missing ACL permission or
	// an untrusted certificate. Retryable, since an operator is probably changing these.
	RedisDenied = "RedisDenied"
	// LockContended: the attempt was requeued while it waited for a lock or permit, because its turn was far off,
	// the wait timed out, it was paused or reset, or its worker stopped. Retryable, benign, with a next-retry
	// delay.
	LockContended = "LockContended"
	// LeaseLost: a lock or permit was lost while the activity ran, so its result is discarded. Retryable,
	// except for the lock of RunLocked, which no retry gets back.
	LeaseLost = "LeaseLost"
	// ConfigNotFound: the config that the ref names is not in Redis, or RequireEncryption rejects it, and this
	// worker's redisstate.Options.Source did not restore it. Retryable, since another worker or the program may
	// save it.
	ConfigNotFound = "ConfigNotFound"
	// ConfigTooNew: the config was written by a newer release of this module,
	// as happens in a rolling upgrade. Retryable, since an upgraded worker can
	// read it.
	ConfigTooNew = "ConfigTooNew"
	// ConfigKeyUnknown: the config is encrypted with a key that this worker does not have, as happens during key
	// rotation. Retryable, since another worker may have it.
	ConfigKeyUnknown = "ConfigKeyUnknown"
	// LockKeyUnknown: the policy names a function that this worker's Options.LockKeys
	// do not have, as happens in a rolling upgrade of the program. Retryable, since
	// another worker may have it.
	LockKeyUnknown = "LockKeyUnknown"
	// ConfigUnusable: the config, its ref or the header is invalid. Not retryable.
	ConfigUnusable = "ConfigUnusable"
	// PolicyInvalid: the policy cannot be applied to this activity, or a lock or limit is invalid. Not retryable.
	PolicyInvalid = "PolicyInvalid"
	// TimedOut: a wrapped temporal.TimeoutError, found only in old histories. The server reports all timeouts, as
	// without the plugin.
	TimedOut = "TimedOut"
	// WorkerNotRunning: an activity started before the worker had started or after it had stopped, or the worker's
	// keys belong to another Temporal namespace. Retryable.
	WorkerNotRunning = "WorkerNotRunning"
	// WorkerBusy: the worker accepted the attempt while others waited, and then had no free slot for it.
	// Retryable, benign, with a next-retry delay.
	WorkerBusy = "WorkerBusy"
)
