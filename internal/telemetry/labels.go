package telemetry

// Label values of Metrics.PubSubMsgs.
const (
	Published = "published"
	Received  = "received"
)

// Label values of Metrics.CacheHits and CacheMisses.
const (
	CacheNear  = "near"  // the in-process cache of a worker
	CacheRedis = "redis" // Redis, as a cache for configs from redisstate.Options.Source
	CacheState = "state" // Redis, as a cache for the program's database (redisstate.Cache)
)

// Label values of Metrics.SourceLoads.
const (
	SourceLoaded   = "loaded"
	SourceUnsaved  = "unsaved"  // loaded and returned, but not saved in Redis
	SourceMissing  = "missing"  // the source does not have it
	SourceMismatch = "mismatch" // the source's content does not match the reference
	SourceFailed   = "failed"
)

// Label values of Metrics.ActivityConfigFailures.
const (
	ConfigNotFound = "not_found"
	ConfigMismatch = "source_mismatch" // the Source has returned other content than the reference names
)

// Label values of Metrics.TTLExtensions.
const (
	ExtensionSent    = "sent"
	ExtensionFailed  = "failed"  // Redis returned an error
	ExtensionMissing = "missing" // neither this extension nor the one before found the config, and there is no Source
)

// Values of the label "use" of Metrics.KeyUses. The other label has the ids of keys.
const (
	Encrypted = "encrypt"
	Decrypted = "decrypt"
	ReadPlain = "plain" // a process with keys has read an unencrypted value; the key is "none"
)

// Label values of Metrics.StateCache.
const (
	StateStale       = "stale"       // a read found an invalidated state and did not use it
	StateBypass      = "bypass"      // a read used the database because of a change in progress or an outage of Redis
	StateInvalidated = "invalidated" // a state was removed
	StateUnfit       = "unfit"       // a state could not be encoded or decoded, or is too large
	StateRefused     = "refused"     // a change did not begin, because Redis did not store its marker
	StateUnknown     = "unknown"     // it is unknown whether a change was committed; the state is not cached until the marker expires
	StateUnconfirmed = "unconfirmed" // the write after a change failed; the state is not cached until the marker expires
)

// Label values of Metrics.ActivityPause.
const (
	PauseHold  = "hold"  // the attempt waits in the worker
	PauseRetry = "retry" // the activity waits in Temporal for its next attempt
)

// Label values of Metrics.PoolConnections.
const (
	ConnectionsUsed = "used"
	ConnectionsIdle = "idle"
)

// Label values of Metrics.LockAcquire.
const (
	LockAcquired    = "acquired"
	LockContended   = "contended"   // another owner held the lock until the wait timed out
	LockUnavailable = "unavailable" // Redis is unavailable, or restarted masters do not vote yet
	LockCanceled    = "canceled"    // the caller's context ended
	LockFailed      = "failed"      // access denied, manager closed, or another permanent error
)

// Label values of Metrics.LockLost.
const (
	LostExpired   = "expired"   // no renewal succeeded in time
	LostGone      = "gone"      // the lock is not in Redis any more
	LostDeadline  = "deadline"  // the deadline that the holder had set has passed
	LostSuspended = "suspended" // the machine was suspended until after the lease's end
	LostClosed    = "closed"    // the manager was closed while the lock was held
)

// Label values of Metrics.LogsReclaimed.
const (
	LogPacked    = "packed" // the log was compressed, and no event is lost
	LogPruned    = "pruned" // the statuses of earlier runs are lost
	LogShortened = "shortened"
	LogDeleted   = "deleted"
)

// Label values of Metrics.LogsLost.
const (
	LogOfFailed  = "failed"
	LogOfRunning = "running"
)
