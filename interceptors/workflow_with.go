package interceptors

import (
	"time"

	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/redisstate"
)

// The options that workflow code sets for the activities that it schedules. WithLock and WithLimit are in workflow_named.go.

type workflowKey int

const (
	refKey workflowKey = iota
	taskKey
	policyKey
	namedKey
	scopeKey    // the *scope of the enclosing RunLocked or RunLimited
	ownHoldKey  // the holdRef that an activity acquires or releases
	aroundKey   // the enclosing holds, for the activity that acquires a nested hold
	canceledKey // callHeader.CanceledSince, for the activity that waits for canceled activities
	runKey      // see runOf
	passageKey  // the passage that identifies a call while the program's interceptors handle it
)

// WithConfig gives the config of ref to the activities that are scheduled with the returned
// context. They read it with activities.Config. Only the ref enters history.
func WithConfig(ctx workflow.Context, ref redisstate.Ref) workflow.Context {
	warnWithoutPlugin(ctx, "activities get no config")
	return withSetting(ctx, refKey, ref)
}

// MaxTaskBytes is the longest task name that events carry.
const MaxTaskBytes = 256

// WithTask sets the task name in the status events of the activities that are scheduled with the returned context.
// Names are truncated to [MaxTaskBytes], without invalid UTF-8. Defaults to the activity type.
func WithTask(ctx workflow.Context, taskID string) workflow.Context {
	return withSetting(ctx, taskKey, excerpt.Of(taskID, MaxTaskBytes))
}

// WithPolicy overrides the policy of the activities scheduled with the returned context. Fields left at Default keep
// the worker's policy.
//
// A second WithPolicy replaces the first; the two are not merged. So if the first set Lock to On, the second has to
// repeat that. The worker warns once if the second leaves Lock at Default. The exception is a call from a workflow
// interceptor's ExecuteActivity: there, fields left at Default keep what the workflow has set.
func WithPolicy(ctx workflow.Context, p Policy) workflow.Context {
	if p.Lock == On {
		warnWithoutPlugin(ctx, "critical activities run without a lock")
	}
	if earlier, _ := ctx.Value(policyKey).(Policy); earlier.Lock == On && p.Lock == Default && passageOf(ctx).call == nil {
		if run := runOf(ctx); run != nil {
			run.worker.logDroppedLock(workflow.GetInfo(ctx).WorkflowType.Name)
		}
	}
	return withSetting(ctx, policyKey, p)
}

// warnWithoutPlugin logs a warning if the workflow's worker has no plugin to add the header. effect is the
// consequence for the user.
func warnWithoutPlugin(ctx workflow.Context, effect string) {
	if runOf(ctx) == nil {
		workflow.GetLogger(ctx).Warn(effect+": this worker has no temporal-redis plugin", "remedy", "give the plugin to the worker's client")
	}
}

// callHeaderOf returns the options that the workflow's code has set for a call.
func callHeaderOf(ctx workflow.Context, activityType string) callHeader {
	var h callHeader
	if ref, ok := ctx.Value(refKey).(redisstate.Ref); ok {
		h.Ref = &ref
	}
	h.Task, _ = ctx.Value(taskKey).(string)
	h.Policy, _ = ctx.Value(policyKey).(Policy)
	if n, ok := ctx.Value(namedKey).(named); ok && !isOfSession(activityType) {
		h.Named = &n
	}
	if ref, ok := ctx.Value(ownHoldKey).(holdRef); ok {
		h.Hold = &ref
	}
	h.Around, _ = ctx.Value(aroundKey).(*holds)
	h.CanceledSince, _ = ctx.Value(canceledKey).(time.Time)
	return h
}
