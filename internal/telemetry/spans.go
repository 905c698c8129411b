package telemetry

import "go.opentelemetry.io/otel/attribute"

// Spans of package locking. Their attributes never have the name of a resource.
const (
	SpanLockAcquire = "lock.acquire"
	SpanLockRelease = "lock.release"
)

// Attributes of the lock spans.
const (
	AttrLockOutcome   = attribute.Key("lock.outcome")   // a label value of Metrics.LockAcquire
	AttrLockContended = attribute.Key("lock.contended") // whether another owner held the lock
)

// Spans for the waits of an activity's attempt. Their attributes never have the name of a lock or limit.
const (
	SpanLockWait    = "lock.wait"
	SpanLimitWait   = "limit.wait"
	SpanRedisWait   = "redis.wait"
	SpanSlotWait    = "slot.wait"
	SpanRequeueWait = "requeue.wait" // from the scheduling of an activity to the attempt after its last requeue
)

// AttrRequeues is how many requeues a SpanRequeueWait covers.
const AttrRequeues = attribute.Key("requeue.count")

// Spans of package notifier. Their attributes do not contain workflow ids.
const (
	SpanPublish   = "events.publish"   // a round trip of the publisher, in the trace of its first event
	SpanSubscribe = "events.subscribe" // from the call of Subscribe until the subscription is ready
)

// AttrEvents is how many events a round trip has sent.
const AttrEvents = attribute.Key("messaging.batch.message_count")

// SpanProviderWait is a wait of one request in the Transport.
const SpanProviderWait = "provider.wait"

// Attributes of SpanProviderWait.
const (
	AttrProviderAccount = attribute.Key("provider.account") // the account's name, which contains no secret
	AttrProviderCause   = attribute.Key("provider.cause")   // set only if the wait lasts over a second
)
