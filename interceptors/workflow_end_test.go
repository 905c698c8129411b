package interceptors_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/testsuite"
)

// aroundWorkflows is a program's interceptor of ExecuteWorkflow.
type aroundWorkflows struct {
	interceptor.WorkerInterceptorBase
	do func(ctx workflow.Context, code func() error) error
}

func (a *aroundWorkflows) InterceptWorkflow(_ workflow.Context, next interceptor.WorkflowInboundInterceptor) interceptor.WorkflowInboundInterceptor {
	return &aroundRun{interceptor.WorkflowInboundInterceptorBase{Next: next}, a}
}

type aroundRun struct {
	interceptor.WorkflowInboundInterceptorBase
	root *aroundWorkflows
}

func (a *aroundRun) ExecuteWorkflow(ctx workflow.Context, in *interceptor.ExecuteWorkflowInput) (any, error) {
	return nil, a.root.do(ctx, func() error {
		_, err := a.Next.ExecuteWorkflow(workflow.WithValue(ctx, tenantKey{}, "acme"), in)
		return err
	})
}

func (a *aroundRun) Init(next interceptor.WorkflowOutboundInterceptor) error {
	return a.Next.Init(&needsTenant{interceptor.WorkflowOutboundInterceptorBase{Next: next}})
}

type tenantKey struct{}

// needsTenant relies on the value that aroundRun adds to the context.
type needsTenant struct {
	interceptor.WorkflowOutboundInterceptorBase
}

func (n *needsTenant) IsReplaying(ctx workflow.Context) bool {
	if ctx.Value(tenantKey{}) == nil {
		panic("the context lacks the interceptor's value")
	}
	return n.Next.IsReplaying(ctx)
}

func TestFinalEvent_follows_the_programs_interceptors(t *testing.T) {
	t.Parallel()
	succeeds := func(workflow.Context) error { return nil }
	for name, test := range map[string]struct {
		code       func(workflow.Context) error
		around     func(ctx workflow.Context, code func() error) error
		wantReason string
	}{
		"rejects": {
			code:       succeeds,
			around:     func(workflow.Context, func() error) error { return errors.New("no tenant") },
			wantReason: "no tenant",
		},
		"recovers": {
			code: func(workflow.Context) error { panic("boom") },
			around: func(_ workflow.Context, code func() error) (err error) {
				defer func() { err = fmt.Errorf("recovered %v", recover()) }()
				return code()
			},
			wantReason: "recovered boom",
		},
		"works after the code": {
			code: succeeds,
			around: func(ctx workflow.Context, code func() error) error {
				return cmp.Or(code(), workflow.Sleep(ctx, time.Hour), errors.New("cleanup failed"))
			},
			wantReason: "cleanup failed",
		},
		"redacts": {
			code: func(workflow.Context) error { return errors.New("card 4242") },
			around: func(_ workflow.Context, code func() error) error {
				_ = code()
				return errors.New("redacted")
			},
			wantReason: "redacted",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var o testsuite.Options
			o.Worker.Interceptors = []interceptor.WorkerInterceptor{&aroundWorkflows{do: test.around}}
			env := testsuite.NewWorkflowEnvironment(t, o)
			env.ExecuteWorkflow(test.code)
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			events := env.Events(ctx, workflowID, ended)
			if last := events[len(events)-1]; last.Status != notifier.StatusFailed || last.Reason != test.wantReason {
				t.Errorf("got the final event %s %q; want FAILED %q", last.Status, last.Reason, test.wantReason)
			}
		})
	}
}
