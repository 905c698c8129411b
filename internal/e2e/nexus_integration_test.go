//go:build integration

package e2e

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nexus-rpc/sdk-go/nexus"
	nexuspb "go.temporal.io/api/nexus/v1"
	"go.temporal.io/api/operatorservice/v1"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
)

// rootFunctions returns a call of each function of the root package that takes a context.Context. The Transport's
// request goes to api.
func rootFunctions(api string) map[string]func(context.Context) error {
	return map[string]func(context.Context) error{
		"Backoff":  func(ctx context.Context) error { return temporalredis.Backoff(ctx, time.Millisecond) },
		"Progress": func(ctx context.Context) error { return temporalredis.Progress(ctx, temporalredis.Done{Done: 1}) },
		"Spend":    func(ctx context.Context) error { return temporalredis.Spend(ctx, 1) },
		"Config": func(ctx context.Context) error {
			_, err := temporalredis.Config[int](ctx)
			return err
		},
		"Fence": func(ctx context.Context) error {
			_, err := temporalredis.Fence(ctx)
			return err
		},
		"SaveConfigs": func(ctx context.Context) error {
			_, err := temporalredis.SaveConfigs(ctx, temporalredis.Entry{ID: newID(), Value: 1})
			return err
		},
		"Transport": func(ctx context.Context) error {
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, api, nil)
			if err != nil {
				return err
			}
			response, err := (&http.Client{Transport: &temporalredis.Transport{}}).Do(request)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if response.StatusCode != http.StatusOK {
				return errors.New(response.Status)
			}
			return nil
		},
	}
}

// wantOutcome checks that err is nil if remedy is "", and else a misuse that names the remedy.
func wantOutcome(t *testing.T, function string, err error, remedy string) {
	t.Helper()
	failure, _ := errors.AsType[*temporal.ApplicationError](err)
	switch {
	case remedy == "" && err != nil:
		t.Errorf("%s: %v", function, err)
	case remedy != "" && (failure == nil || failure.Type() != activities.PluginMisuse || !strings.Contains(failure.Message(), remedy)):
		t.Errorf("%s: got %v; want a PluginMisuse that names %q", function, err, remedy)
	}
}

// nexusCall is the argument of callNexus.
type nexusCall struct{ Endpoint, Input, Lock string }

func callNexus(ctx workflow.Context, c nexusCall) error {
	if c.Lock != "" {
		ctx = temporalredis.WithLock(ctx, c.Lock)
	}
	options := workflow.NexusOperationOptions{ScheduleToCloseTimeout: time.Minute}
	return workflow.NewNexusClient(c.Endpoint, "service").ExecuteOperation(ctx, "operation", c.Input, options).Get(ctx, nil)
}

// createEndpoint creates a Nexus endpoint that has the name of the task queue.
func (s *setup) createEndpoint(ctx context.Context, t *testing.T) {
	t.Helper()
	target := &nexuspb.EndpointTarget_Worker_{Worker: &nexuspb.EndpointTarget_Worker{Namespace: "default", TaskQueue: s.queue}}
	_, err := s.client.OperatorService().CreateNexusEndpoint(devserver.AsAdmin(ctx), &operatorservice.CreateNexusEndpointRequest{
		Spec: &nexuspb.EndpointSpec{Name: s.queue, Target: &nexuspb.EndpointTarget{Variant: target}},
	})
	must(t, err)
}

// serveNexus starts a worker for callNexus, with its endpoint.
func (s *setup) serveNexus(ctx context.Context, t *testing.T, handle func(ctx context.Context, input string) error) {
	t.Helper()
	s.createEndpoint(ctx, t)
	service := nexus.NewService("service")
	must(t, service.Register(nexus.NewSyncOperation("operation",
		func(ctx context.Context, input string, _ nexus.StartOperationOptions) (nexus.NoValue, error) {
			return nil, handle(ctx, input)
		})))
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(callNexus)
		r.RegisterNexusService(service)
	})
}

func TestFunctionsInANexusHandlerWorkOrFailWithoutRetries(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	api := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(api.Close)
	s, functions := newCuttable(t), rootFunctions(api.URL)
	var runs counts
	s.serveNexus(ctx, t, func(ctx context.Context, name string) error {
		runs.add(name)
		return functions[name](ctx)
	})
	for name := range functions {
		remedy := "call it with an activity's context"
		if name == "Transport" {
			remedy = ""
		}
		wantOutcome(t, name, s.run(ctx, t, callNexus, nexusCall{Endpoint: s.queue, Input: name}), remedy)
		if runs.of(name) != 1 {
			t.Errorf("%s: the handler ran %d times; want once", name, runs.of(name))
		}
	}
}

func TestNexusOperationOfALockedContextIsLoggedOnce(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	s.serveNexus(ctx, t, func(context.Context, string) error { return nil })
	withoutPlugin := sdkworker.NewWorkflowReplayer()
	withoutPlugin.RegisterWorkflow(callNexus)
	for _, test := range []struct {
		lock  string
		lines int
	}{{"", 0}, {s.queue, 1}, {s.queue, 1}} {
		run := s.start(ctx, t, callNexus, nexusCall{Endpoint: s.queue, Lock: test.lock})
		must(t, run.Get(ctx, nil))
		if lines := logLines(s.log, "Nexus operation"); len(lines) != test.lines {
			t.Errorf("with the lock %q: got the log lines %q; want %d", test.lock, lines, test.lines)
		}
		must(t, withoutPlugin.ReplayWorkflowHistory(quiet, s.history(ctx, t, run)))
	}
}
