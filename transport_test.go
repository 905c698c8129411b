package temporalredis_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/testsuite"
)

// A test's virtual time stands still while an activity runs, so a wait would take real time.
func TestTransport_passes_requests_through_in_the_test_environments(t *testing.T) {
	t.Parallel()
	provider := mockprovider.New(mockprovider.Account{Tokens: 1000})
	api := provider.Client()
	api.HTTP = &http.Client{Transport: &temporalredis.Transport{Base: provider}}
	call := func(ctx context.Context) error {
		provider.RejectNext()
		_, err := api.Generate(ctx, mockprovider.Request{Tokens: 1})
		return err
	}

	activities := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	activities.RegisterActivity(call)
	if _, err := activities.ExecuteActivity(call); err == nil {
		t.Error("the activity succeeded; want the 429")
	}

	workflows := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	workflows.RegisterActivity(call)
	workflows.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithRetryPolicy(workflow.WithStartToCloseTimeout(ctx, time.Minute), temporal.RetryPolicy{MaximumAttempts: 1})
		return workflow.ExecuteActivity(ctx, call).Get(ctx, nil)
	})
	if err := workflows.GetWorkflowError(); err == nil {
		t.Error("the workflow succeeded; want the 429")
	}
	if n := len(provider.Calls()); n != 2 {
		t.Errorf("the provider got %d calls; want 2", n)
	}
}

// pool is a transport that counts how often its idle connections were closed.
type pool struct {
	http.RoundTripper
	closed int
}

func (p *pool) CloseIdleConnections() { p.closed++ }

func TestTransport_closes_the_idle_connections_of_its_base(t *testing.T) {
	t.Parallel()
	base := new(pool)
	client := http.Client{Transport: &temporalredis.Transport{Base: base}}
	client.CloseIdleConnections()
	if base.closed != 1 {
		t.Errorf("they were closed %d times; want once", base.closed)
	}
}
