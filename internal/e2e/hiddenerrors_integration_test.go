//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	failurepb "go.temporal.io/api/failure/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// encodingSome is a program's failure converter that hides only the texts with a word.
type encodingSome struct {
	converter.FailureConverter
	word string
}

func (c encodingSome) ErrorToFailure(err error) *failurepb.Failure {
	if err != nil && strings.Contains(err.Error(), c.word) {
		return c.FailureConverter.ErrorToFailure(err)
	}
	return temporal.GetDefaultFailureConverter().ErrorToFailure(err)
}

const privateText = "card 4111 is declined"

func decline(context.Context) error { return temporal.NewApplicationError(privateText, "Declined") }

func failEverywhere(ctx workflow.Context, panics bool) error {
	options := attempts(1)
	local := workflow.LocalActivityOptions{StartToCloseTimeout: options.StartToCloseTimeout, RetryPolicy: options.RetryPolicy}
	_ = workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, options), "act").Get(ctx, nil)
	_ = workflow.ExecuteLocalActivity(workflow.WithLocalActivityOptions(ctx, local), "act").Get(ctx, nil)
	if panics {
		panic(privateText)
	}
	return errors.New(privateText)
}

func TestEventsShowNoMoreOfAnErrorThanHistory(t *testing.T) {
	t.Parallel()
	encoding := temporal.NewDefaultFailureConverter(temporal.DefaultFailureConverterOptions{EncodeCommonAttributes: true})
	texts, types := []string{privateText}, []string{"Declined", "error"}
	for name, test := range map[string]struct {
		converter        converter.FailureConverter
		onWorker, panics bool
		inGRPC           bool
		reasons          []string
	}{
		"the default":                    {onWorker: true, reasons: texts},
		"encoding":                       {converter: encoding, panics: true, reasons: types},
		"encoding, plugin on the worker": {converter: encoding, onWorker: true, reasons: types},
		"gRPC":                           {inGRPC: true, panics: true, reasons: types},
		"gRPC, plugin on the worker":     {inGRPC: true, onWorker: true, reasons: types},
		"encoding this text":             {converter: encodingSome{encoding, "card"}, reasons: types},
		"encoding other texts":           {converter: encodingSome{encoding, "passport"}, reasons: texts},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			o := sdkworker.Options{WorkflowPanicPolicy: sdkworker.FailWorkflow}
			c := client.Options{FailureConverter: test.converter}
			if test.inGRPC {
				hiding, err := converter.NewFailureGRPCClientInterceptor(converter.NewFailureGRPCClientInterceptorOptions{EncodeCommonAttributes: true})
				must(t, err)
				c.ConnectionOptions.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(hiding)}
			}
			s := newSetupOn(t, !test.onWorker, c, &o)
			s.serveHolds(t, o, decline, failEverywhere)
			var reasons []string
			id := s.start(ctx, t, failEverywhere, test.panics).GetID()
			for _, ev := range s.events(ctx, t, id) {
				if ev.Status == notifier.StatusFailed {
					reasons = append(reasons, ev.Reason)
				}
			}
			if !slices.Equal(slices.Compact(slices.Clone(reasons)), test.reasons) {
				t.Errorf("got the reasons %q; want only %q", reasons, test.reasons)
			}

			states, err := worker.NewStatusSource(s.client, nil).States(ctx, id)
			must(t, err)
			hasText := slices.ContainsFunc(states, func(ev notifier.Event) bool { return strings.Contains(ev.Reason, privateText) })
			if hasText != slices.Equal(test.reasons, texts) {
				t.Errorf("the status source has the text: %t, in %+v", hasText, states)
			}
		})
	}
}

// aroundActivities is a program's interceptor that calls a function in place of each activity.
type aroundActivities struct {
	interceptor.InterceptorBase
	interceptor.ActivityInboundInterceptorBase
	call func(next func() error) error
}

func (a *aroundActivities) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	own := &aroundActivities{call: a.call}
	own.Next = next
	return own
}

func (a *aroundActivities) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	return nil, a.call(func() error {
		_, err := a.Next.ExecuteActivity(ctx, in)
		return err
	})
}

func TestEventsHaveTheErrorThatAnActivityInterceptorReturns(t *testing.T) {
	t.Parallel()
	redact := func(next func() error) error { return errors.New(strings.ReplaceAll(next().Error(), "4111", "X")) }
	for name, test := range map[string]struct {
		call     func(next func() error) error
		want     string // in an event of the first attempt
		onClient bool   // the client has the interceptor, and only the worker has the plugin
	}{
		"redacts":               {call: redact, want: "FAILED card X is declined"},
		"redacts on the client": {call: redact, want: "FAILED card X is declined", onClient: true},
		"swallows":              {call: func(next func() error) error { _ = next(); return nil }, want: "SUCCESS"},
		"repeats":               {call: func(next func() error) error { _ = next(); return redact(next) }, want: "FAILED an interceptor has run the activity again"},
		"panics":                {call: func(next func() error) error { _ = next(); panic("no") }, want: "FAILED an interceptor has panicked"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			o := sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{&aroundActivities{call: test.call}}}
			var c client.Options
			if test.onClient {
				o.Interceptors, c.Interceptors = nil, []interceptor.ClientInterceptor{&aroundActivities{call: test.call}}
			}
			s := newSetupOn(t, !test.onClient, c, &o)
			s.serveHolds(t, o, decline, retryOnce)
			var ofFirst []string
			for _, ev := range s.events(ctx, t, s.start(ctx, t, retryOnce).GetID()) {
				if strings.Contains(ev.Reason, "4111") {
					t.Errorf("got %+v; want nothing that the interceptor has removed", ev)
				}
				if ev.Attempt == 1 && !ev.Final {
					ofFirst = append(ofFirst, string(ev.Status)+" "+ev.Reason)
				}
			}
			if got := strings.Join(ofFirst, ", "); !strings.Contains(got, test.want) {
				t.Errorf("got %q; want %q", got, test.want)
			}
		})
	}
}

func TestEventsHaveTheErrorThatAnInterceptorOfTheClientReturnsForALocalActivity(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	redact := func(next func() error) error { return errors.New(strings.ReplaceAll(next().Error(), "4111", "X")) }
	var o sdkworker.Options
	s := newSetupOn(t, false, client.Options{Interceptors: []interceptor.ClientInterceptor{&aroundActivities{call: redact}}}, &o)
	s.serveHolds(t, o, decline, runLocally)
	got := fmt.Sprint(s.events(ctx, t, s.start(ctx, t, runLocally).GetID()))
	if strings.Contains(got, "card 4111") || !strings.Contains(got, "card X is declined") { // ids and times can have those digits
		t.Errorf("got %s; want only the redacted error", got)
	}
}

func runLocally(ctx workflow.Context) error {
	options := workflow.LocalActivityOptions{StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1}}
	return workflow.ExecuteLocalActivity(workflow.WithLocalActivityOptions(ctx, options), "act").Get(ctx, nil)
}

func retryOnce(ctx workflow.Context) error {
	return workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, attempts(2)), "act").Get(ctx, nil)
}
