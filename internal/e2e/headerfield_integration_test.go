//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/interceptor"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

// decodingAll is a propagator that fails unless each field of an activity's header is a string.
type decodingAll struct{ relayPropagator }

func (p decodingAll) Extract(ctx context.Context, r workflow.HeaderReader) (context.Context, error) {
	ctx, err := p.relayPropagator.Extract(ctx, r)
	for _, value := range relayed(ctx) {
		err = errors.Join(err, converter.GetDefaultDataConverter().FromPayload(value, new(string)))
	}
	return ctx, err
}

// withLabel returns a context from which the relays send the field "label".
func withLabel(ctx context.Context, t *testing.T) context.Context {
	t.Helper()
	value, err := converter.GetDefaultDataConverter().ToPayload("north")
	must(t, err)
	return context.WithValue(ctx, relayedKey{}, headerFields{"label": value})
}

// describeCall returns what the activity has got, such as "label config=tenant lock".
func describeCall(ctx context.Context) (string, error) {
	var got []string
	if relayed(ctx)["label"] != nil {
		got = append(got, "label")
	}
	if config, err := activities.Config[string](ctx); err == nil {
		got = append(got, "config="+*config)
	}
	if _, err := activities.Fence(ctx); err == nil {
		got = append(got, "lock")
	}
	return strings.Join(got, " "), nil
}

func withBothOptions(ctx workflow.Context) workflow.Context {
	ctx = workflow.WithActivityOptions(ctx, attempts(withSpare))
	return workflow.WithLocalActivityOptions(ctx, workflow.LocalActivityOptions{
		StartToCloseTimeout: time.Minute, RetryPolicy: attempts(1).RetryPolicy,
	})
}

// describePlainCalls uses no feature of the plugin.
func describePlainCalls(ctx workflow.Context) ([]string, error) {
	ctx = withBothOptions(ctx)
	got := make([]string, 2)
	return got, errors.Join(
		workflow.ExecuteActivity(ctx, describeCall).Get(ctx, &got[0]),
		workflow.ExecuteLocalActivity(ctx, describeCall).Get(ctx, &got[1]),
	)
}

// describeCalls returns what each kind of call has got. Its child has the config of refs[1].
func describeCalls(ctx workflow.Context, refs []redisstate.Ref) (got []string, err error) {
	ctx = withBothOptions(ctx)
	note := func(kind string, call workflow.Future) {
		var description string
		err = errors.Join(err, call.Get(ctx, &description))
		got = append(got, kind+": "+description)
	}
	configured, lock := interceptors.WithConfig(ctx, refs[0]), workflow.GetInfo(ctx).WorkflowExecution.ID
	note("plain", workflow.ExecuteActivity(ctx, describeCall))
	note("locked", workflow.ExecuteActivity(interceptors.WithLock(configured, lock), describeCall))
	note("local", workflow.ExecuteLocalActivity(configured, describeCall))
	errHold := interceptors.RunLocked(configured, lock, func(ctx workflow.Context) error {
		note("held", workflow.ExecuteActivity(ctx, describeCall))
		return nil
	})
	var ofChild []string
	if len(refs) > 1 {
		err = errors.Join(err, workflow.ExecuteChildWorkflow(ctx, describeCalls, refs[1:]).Get(ctx, &ofChild))
	}
	return append(got, ofChild...), errors.Join(err, errHold)
}

// ownCalls returns the right result of describeCalls for these configs.
func ownCalls(configs ...string) (want []string) {
	for _, config := range configs {
		has := "label config=" + config
		want = append(want, "plain: label", "locked: "+has+" lock", "local: "+has, "held: "+has+" lock")
	}
	return want
}

// dispatch runs the activity "start" with the config of refs[0], and passes the other refs on.
func dispatch(ctx workflow.Context, from string, refs []redisstate.Ref) (got []string, err error) {
	ctx, lock := interceptors.WithConfig(withBothOptions(ctx), refs[0]), workflow.GetInfo(ctx).WorkflowExecution.ID
	switch from {
	case "a local activity":
		err = workflow.ExecuteLocalActivity(ctx, "start", refs[1:]).Get(ctx, &got)
	case "a hold":
		err = interceptors.RunLocked(ctx, lock, func(ctx workflow.Context) error {
			return workflow.ExecuteActivity(ctx, "start", refs[1:]).Get(ctx, &got)
		})
	default:
		err = workflow.ExecuteActivity(interceptors.WithLimit(ctx, lock, 100), "start", refs[1:]).Get(ctx, &got)
	}
	return got, err
}

// saveNamed saves configs whose content is their name.
func (s *setup) saveNamed(ctx context.Context, t *testing.T, names ...string) []redisstate.Ref {
	t.Helper()
	var entries []redisstate.Entry
	for _, name := range names {
		entries = append(entries, redisstate.Entry{ID: newID(), Value: name})
	}
	return s.save(ctx, t, entries...)
}

// serveDescriptions starts a worker, whose activity "start" starts describeCalls with its own context.
func (s *setup) serveDescriptions(t *testing.T, o sdkworker.Options) {
	t.Helper()
	s.startWorker(t, o, func(r sdkworker.Registry) {
		r.RegisterWorkflow(describePlainCalls)
		r.RegisterWorkflow(describeCalls)
		r.RegisterWorkflow(dispatch)
		r.RegisterActivity(describeCall)
		register(r, "start", func(ctx context.Context, refs []redisstate.Ref) (got []string, err error) {
			run, err := s.client.ExecuteWorkflow(ctx, client.StartWorkflowOptions{TaskQueue: s.queue}, describeCalls, refs)
			if err != nil {
				return nil, err
			}
			err = run.Get(ctx, &got)
			return got, err
		})
	})
}

func wantDescriptions(ctx context.Context, t *testing.T, run client.WorkflowRun, want []string) {
	t.Helper()
	var got []string
	must(t, run.Get(ctx, &got))
	if !slices.Equal(got, want) {
		t.Errorf("the activities have got\n%q; want\n%q", got, want)
	}
}

func TestPropagatorThatDecodesEveryFieldWorksAsWithoutThePlugin(t *testing.T) {
	t.Parallel()
	ctx := withLabel(testContext(t), t)
	options := client.Options{ContextPropagators: []workflow.ContextPropagator{decodingAll{}}}
	control, s := dialSetup(t, options), newSetupOn(t, true, options, nil)
	for _, s := range []*setup{control, s} {
		s.serveDescriptions(t, sdkworker.Options{})
		wantDescriptions(ctx, t, s.start(ctx, t, describePlainCalls), []string{"label", "label"})
	}
	wantDescriptions(ctx, t, s.start(ctx, t, describeCalls, s.saveNamed(ctx, t, "tenant", "child")), ownCalls("tenant", "child"))
}

// Without the plugin on the client, the propagator forwards the plugin's field too. That case checks the assumption that
// the SDK keeps the map of an activity's header.
func TestForwardedFieldsLeaveEachActivityItsOwnConfigAndLock(t *testing.T) {
	t.Parallel()
	for relay, options := range relays() {
		for _, onClient := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, plugin on the client: %t", relay, onClient), func(t *testing.T) {
				t.Parallel()
				ctx := withLabel(testContext(t), t)
				var w sdkworker.Options
				s := newSetupOn(t, onClient, options, &w)
				s.serveDescriptions(t, w)
				refs := s.saveNamed(ctx, t, "dispatcher", "tenant", "child")
				var runs []client.WorkflowRun
				for _, from := range []string{"an activity", "a local activity", "a hold"} {
					runs = append(runs, s.start(ctx, t, dispatch, from, refs))
				}
				for _, run := range runs {
					wantDescriptions(ctx, t, run, ownCalls("tenant", "child"))
				}
			})
		}
	}
}

// A standalone activity can have such a field, and can forward it to a workflow that it starts.
func TestForwardedFieldOfInterceptorsHeaderLeavesEachActivityItsOwnConfigAndLock(t *testing.T) {
	t.Parallel()
	for relay, options := range relays() {
		t.Run(relay, func(t *testing.T) {
			t.Parallel()
			ctx := withLabel(testContext(t), t)
			s := newSetupOn(t, true, options, nil)
			s.serveDescriptions(t, sdkworker.Options{})
			refs := s.saveNamed(ctx, t, "dispatcher", "tenant", "child")
			header, err := interceptors.Header(refs[0], "", interceptors.Policy{})
			must(t, err)
			maps.Copy(relayed(ctx), header.GetFields())
			wantDescriptions(ctx, t, s.start(ctx, t, describeCalls, refs[1:]), ownCalls("tenant", "child"))
		})
	}
}

// fieldOfAnotherCall returns the field of an activity with a task name of its own.
func fieldOfAnotherCall(t *testing.T) headerFields {
	t.Helper()
	value, err := callheader.Encode(callheader.Header{Call: 7, Task: "other"})
	must(t, err)
	return headerFields{callheader.Key: value}
}

// A signal or an update can bring the field too, so the workflow's own header need not have it.
func TestForwardedFieldIsRecognizedWithoutTheWorkflowsHeader(t *testing.T) {
	t.Parallel()
	ctx, other, lock := testContext(t), fieldOfAnotherCall(t), newID()
	own := &intercepting{execute: func(ctx workflow.Context, next passOn) workflow.Future {
		return next(workflow.WithValue(interceptors.WithLock(ctx, lock), relayedKey{}, other))
	}}
	s := newSetupOn(t, true, relays()["a propagator"], nil)
	s.serveHolds(t, own.onWorker(), failWithoutLock)
	must(t, s.run(ctx, t, callActivities, calls{Options: attempts(withSpare)}))
}

// If only the worker has the plugin, the client's interceptors run after the plugin's last one.
func TestForwardedFieldsLeaveTheLockOfAClientsInterceptor(t *testing.T) {
	t.Parallel()
	ctx := context.WithValue(testContext(t), relayedKey{}, fieldOfAnotherCall(t))
	options, w := relays()["a propagator"], sdkworker.Options{}
	own, _ := lockingAndWrapping(t)
	options.Interceptors = []interceptor.ClientInterceptor{own}
	s := newSetupOn(t, false, options, &w)
	s.serveHolds(t, w, failWithoutLock)
	must(t, s.run(ctx, t, callActivities, calls{Options: attempts(withSpare)}))
}

func TestFieldStaysAsAnInterceptorHasLeftItOnPurpose(t *testing.T) {
	t.Parallel()
	built, err := interceptors.Header(redisstate.Ref{ID: "own", Digest: "sha256:0"}, "own", interceptors.Critical)
	must(t, err)
	for name, field := range map[string]*commonpb.Payload{
		"removed":                nil,
		"encrypted":              {Metadata: map[string][]byte{"encoding": []byte("binary/encrypted")}, Data: []byte("secret")},
		"of interceptors.Header": built.GetFields()[callheader.Key],
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL())
			own := &intercepting{execute: func(ctx workflow.Context, next passOn) workflow.Future {
				delete(interceptor.WorkflowHeader(ctx), callheader.Key)
				if field != nil {
					interceptor.WorkflowHeader(ctx)[callheader.Key] = field
				}
				return next(ctx)
			}}
			s.serveHolds(t, own.onWorker(), failWithoutLock)
			run := s.start(ctx, t, callActivities, calls{Options: attempts(1)})
			_ = run.Get(ctx, nil) // only the header matters
			if got := s.headersOf(ctx, t, run); !slices.Equal(got, []string{string(field.GetData())}) {
				t.Errorf("got the fields %q; want %q", got, field.GetData())
			}
		})
	}
}

// auditing is an interceptor that runs the activity "act" itself, with the header of the workflow.
type auditing struct {
	interceptor.WorkerInterceptorBase
}

func (*auditing) InterceptWorkflow(_ workflow.Context, next interceptor.WorkflowInboundInterceptor) interceptor.WorkflowInboundInterceptor {
	return &auditingInbound{Next: next}
}

type auditingInbound struct {
	interceptor.WorkflowInboundInterceptorBase
	out interceptor.WorkflowOutboundInterceptor
}

func (i *auditingInbound) Init(out interceptor.WorkflowOutboundInterceptor) error {
	i.out = out
	return i.Next.Init(out)
}

func (i *auditingInbound) ExecuteWorkflow(ctx workflow.Context, _ *interceptor.ExecuteWorkflowInput) (any, error) {
	return nil, i.out.ExecuteActivity(withBothOptions(ctx), "act").Get(ctx, nil)
}

// With Pause.Attempts off, the field of such an activity is empty.
func TestForwardedFieldDoesNotReachAnActivityOfAnInterceptor(t *testing.T) {
	t.Parallel()
	ctx := context.WithValue(testContext(t), relayedKey{}, fieldOfAnotherCall(t))
	s := newSetupOn(t, true, relays()["a propagator"], nil, func(o *worker.Options) { o.Pause.Attempts = interceptors.Off })
	s.serveHolds(t, sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{new(auditing)}}, func(context.Context) error { return nil })
	run := s.start(ctx, t, callActivities, calls{})
	must(t, run.Get(ctx, nil))
	if got := s.headersOf(ctx, t, run); !slices.Equal(got, []string{"{}"}) {
		t.Errorf("got the fields %q; want an empty one", got)
	}
}

func TestFieldThatAnInterceptorForwardsIsRestoredInATestEnvironment(t *testing.T) {
	t.Parallel()
	other, lock := fieldOfAnotherCall(t), newID()
	own := &intercepting{execute: func(ctx workflow.Context, next passOn) workflow.Future {
		maps.Copy(interceptor.WorkflowHeader(ctx), other)
		return next(ctx)
	}}
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Worker: own.onWorker()})
	env.SetTestTimeout(testTimeout)
	env.RegisterActivity(failWithoutLock)
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		return workflow.ExecuteActivity(interceptors.WithLock(withBothOptions(ctx), lock), failWithoutLock).Get(ctx, nil)
	})
	must(t, env.GetWorkflowError())
}

// There the activity already runs when the SDK's ExecuteActivity returns, so a change would be a data race.
func TestHeaderDoesNotChangeOnceATestEnvironmentHasIt(t *testing.T) {
	t.Parallel()
	other := fieldOfAnotherCall(t)
	var last *commonpb.Payload
	own := &intercepting{execute: func(ctx workflow.Context, next passOn) workflow.Future {
		future := next(workflow.WithValue(ctx, relayedKey{}, other))
		last = interceptor.WorkflowHeader(ctx)[callheader.Key]
		return future
	}}
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Worker: own.onWorker()})
	env.SetTestTimeout(testTimeout)
	env.SetContextPropagators([]workflow.ContextPropagator{relayPropagator{}})
	env.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(callActivities, calls{Options: attempts(1)})
	must(t, env.GetWorkflowError())
	if last != other[callheader.Key] {
		t.Errorf("got the field %s; want the one that the propagator has written", last.GetData())
	}
}

// TestForwardedFieldIsIgnoredInAStandaloneActivity has the same on a real server.
func TestActivityWithoutAWorkflowIgnoresOnlyTheFieldOfAWorkflowsCall(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		call       int64
		inWorkflow bool
		want       string
	}{
		"a forwarded field":              {call: 1, want: ""},
		"a field of interceptors.Header": {want: "config=dispatcher"},
		"an activity of a workflow":      {call: 1, inWorkflow: true, want: "config=dispatcher"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
			ref := (&setup{plugin: env.Plugin()}).saveNamed(t.Context(), t, "dispatcher")[0]
			value, err := callheader.Encode(callheader.Header{Ref: &ref, Call: test.call})
			must(t, err)
			env.SetHeader(&commonpb.Header{Fields: headerFields{callheader.Key: value}})
			env.SetExecuteActivitiesInWorkflow(test.inWorkflow)
			env.RegisterActivity(describeCall)
			result, err := env.ExecuteActivity(describeCall)
			must(t, err)
			var got string
			must(t, result.Get(&got))
			if got != test.want {
				t.Errorf("got %q; want %q", got, test.want)
			}
		})
	}
}
