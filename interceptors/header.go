package interceptors

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/redisstate"
)

// headerKey is the plugin's only header field. The user's data converter does not encrypt it, so
// it has references and settings, never content.
const headerKey = "temporal-redis"

// envelope is what the workflow sends to the activity with one call.
type envelope struct {
	Ref    *redisstate.Ref `json:"ref,omitempty"`
	Task   string          `json:"task,omitempty"`
	Call   int64           `json:"call,omitempty"` // number of the call within its run, from 1
	Policy Policy          `json:"policy,omitzero"`
	// Hidden says that the policy on the workflow's worker has Status off. Status sources read it.
	Hidden bool `json:"hidden,omitempty"`
	// Named is nil if the call names no lock and no limit.
	Named *named `json:"named,omitempty"`
	// Attempts is the MaximumAttempts with which the activity is scheduled; 0 has no bound. Versions before
	// 0.4 did not send it.
	Attempts *int32 `json:"attempts,omitempty"`
	// Original is nil if the activity does not wait for Redis.
	Original *original `json:"original,omitempty"`
	// Again says that the workflow schedules the activity again after an attempt that does not
	// count (testenv.go).
	Again bool `json:"again,omitempty"`
	// Limits is what version 0.1 sent instead of Original.
	Limits *original `json:"limits,omitempty"`
}

type workflowKey int

const (
	refKey workflowKey = iota
	taskKey
	policyKey
	namedKey
	pluginKey // in the workflow's context if its worker has the plugin
)

// WithConfig gives the config of ref to the activities that are scheduled with the returned
// context. They read it with activities.Config. Only the ref enters history.
func WithConfig(ctx workflow.Context, ref redisstate.Ref) workflow.Context {
	warnWithoutPlugin(ctx, "activities get no config")
	return workflow.WithValue(ctx, refKey, ref)
}

// MaxTaskBytes is the longest task name that events carry.
const MaxTaskBytes = 256

// WithTask sets the task name in the status events of the activities that are scheduled with the
// returned context. Names are cut to MaxTaskBytes, without invalid UTF-8. Defaults to the
// activity type.
func WithTask(ctx workflow.Context, taskID string) workflow.Context {
	return workflow.WithValue(ctx, taskKey, excerpt.Of(taskID, MaxTaskBytes))
}

// WithPolicy overrides the policy of the activities scheduled with the returned
// context. Fields left at Default keep the worker's policy.
func WithPolicy(ctx workflow.Context, p Policy) workflow.Context {
	if p.Lock == On {
		warnWithoutPlugin(ctx, "critical activities run without a lock")
	}
	return workflow.WithValue(ctx, policyKey, p)
}

// warnWithoutPlugin logs an effect if the workflow's worker has no plugin, which would add the
// header.
func warnWithoutPlugin(ctx workflow.Context, effect string) {
	if ctx.Value(pluginKey) == nil {
		workflow.GetLogger(ctx).Warn(effect+": this worker has no temporal-redis plugin", "remedy", "give the plugin to the worker's client")
	}
}

func envelopeOf(ctx workflow.Context, activityType string) envelope {
	var e envelope
	if ref, ok := ctx.Value(refKey).(redisstate.Ref); ok {
		e.Ref = &ref
	}
	e.Task, _ = ctx.Value(taskKey).(string)
	e.Policy, _ = ctx.Value(policyKey).(Policy)
	if n, ok := ctx.Value(namedKey).(named); ok && !isOfSession(activityType) {
		e.Named = &n
	}
	return e
}

// takesLocks reports whether the call takes locks or places under a policy.
func (e *envelope) takesLocks(p Policy) bool { return p.Lock == On || e.Named != nil }

// waitsForRedis reports whether the call waits for Redis instead of failing.
func (e *envelope) waitsForRedis(p Policy, activityType string) bool {
	return p.pauses(activityType, e.Ref != nil) || p.Pause == Default && e.Named != nil
}

func encodeEnvelope(e envelope) (*commonpb.Payload, error) {
	return converter.GetDefaultDataConverter().ToPayload(e.forOlderWorkers())
}

// errNotPinned is the error of a ref that has an id but no digest.
var errNotPinned = errors.New("the call's config ref has no digest; pass the refs that Set, SaveConfigs or PinConfigs returned")

// readHeader returns the envelope of the running activity, which is empty if the activity was
// scheduled without the plugin. The header may come from any client, so everything in it is
// checked.
func readHeader(ctx context.Context) (envelope, error) {
	e, err := decodeHeader(ctx)
	if err != nil {
		return envelope{}, fmt.Errorf("%w: %w", errConfig, err)
	}
	e = e.asWritten()
	err = e.Policy.validate("the call")
	if e.Named != nil {
		err = errors.Join(err, e.Named.validate())
	}
	if err != nil {
		return envelope{}, fmt.Errorf("%w: %w", errPolicy, err)
	}
	return e, nil
}

func decodeHeader(ctx context.Context) (e envelope, err error) {
	payload, ok := interceptor.Header(ctx)[headerKey]
	if !ok {
		return envelope{}, nil
	}
	if err := converter.GetDefaultDataConverter().FromPayload(payload, &e); err != nil {
		return envelope{}, fmt.Errorf("interceptors: the header %q is not readable: %w", headerKey, err)
	}
	if e.Ref != nil && e.Ref.Digest == "" {
		return envelope{}, fmt.Errorf("interceptors: %w", errNotPinned)
	}
	if e.Original == nil && e.Limits != nil {
		e.Original = e.Limits
		e.Original.Bound = e.Limits.Attempts
	}
	if o := e.Original; o != nil && (min(o.Attempts, o.Bound) < 0 || min(o.StartToClose, o.ScheduleToClose) < 0) {
		return envelope{}, fmt.Errorf("interceptors: the header %q has negative options", headerKey)
	}
	e.Task = excerpt.Of(e.Task, MaxTaskBytes)
	return e, nil
}

// TaskOf returns the task name and the number of the call of a scheduled activity, as in its
// events. Without the plugin's header these are activityType and 0. published is false for calls
// whose policy has Status off, and for the SDK's own activities.
func TaskOf(header *commonpb.Header, activityType string) (task string, call int64, published bool) {
	if isOfSession(activityType) {
		return "", 0, false
	}
	e, ok := envelopeIn(header)
	if !ok {
		return activityType, 0, true
	}
	return cmp.Or(excerpt.Of(e.Task, MaxTaskBytes), activityType), max(e.Call, 0), e.Policy.Status != Off && !e.Hidden
}

// NeedsRedis reports whether an activity with this header surely waits while Redis is away. An
// activity with only a config may have it in memory.
func NeedsRedis(header *commonpb.Header) bool {
	e, ok := envelopeIn(header)
	return ok && e.Original != nil && (e.Original.Locked || e.Ref == nil)
}

// AsksForTime reports whether the activity with this header was scheduled on a worker whose interceptors
// ask the server for time while an attempt waits.
func AsksForTime(header *commonpb.Header) bool {
	e, ok := envelopeIn(header)
	return ok && e.Attempts != nil
}

func envelopeIn(header *commonpb.Header) (e envelope, ok bool) {
	payload, ok := header.GetFields()[headerKey]
	return e, ok && converter.GetDefaultDataConverter().FromPayload(payload, &e) == nil
}

// Header returns a header with a config, a task name and a policy for activities that no workflow
// schedules, for example in a test environment. A zero ref means no config.
func Header(ref redisstate.Ref, taskID string, p Policy) (*commonpb.Header, error) {
	e := envelope{Task: taskID, Policy: p}
	if ref != (redisstate.Ref{}) {
		e.Ref = &ref
	}
	payload, err := encodeEnvelope(e)
	if err != nil {
		return nil, err
	}
	return &commonpb.Header{Fields: map[string]*commonpb.Payload{headerKey: payload}}, nil
}
