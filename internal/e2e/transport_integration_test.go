//go:build integration

package e2e

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

func newProvider(t *testing.T) *mockprovider.Provider {
	t.Helper()
	p := mockprovider.Serve(mockprovider.Account{Rules: mockprovider.Anthropic, Requests: 1000, Tokens: 500_000, Output: 100_000})
	t.Cleanup(p.Close)
	return p
}

// generateAt returns an activity that makes one call through a Transport. Its prompt is the id of its workflow.
func generateAt(url string) func(context.Context) error {
	api := mockprovider.Client{URL: url, Key: "SECRET", HTTP: &http.Client{Transport: &temporalredis.Transport{}}}
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Minute) // as Anthropic's SDK does
		defer cancel()
		_, err := api.Generate(ctx, mockprovider.Request{Prompt: activity.GetInfo(ctx).WorkflowExecution.ID, Tokens: 100})
		return err
	}
}

// untilWaitingForAccount returns the first event in which a task of a run waits for an account.
func (s *setup) untilWaitingForAccount(ctx context.Context, t *testing.T, run client.WorkflowRun) notifier.Event {
	t.Helper()
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	sub, err := hub.Subscribe(ctx, run.GetID(), notifier.FromStart())
	must(t, err)
	defer sub.Close()
	for ev := range sub.Events() {
		if ev.Reason == "provider" {
			return ev
		}
		if ev.EndsWorkflow() {
			break
		}
	}
	t.Fatalf("no task has waited for an account: %v", sub.Err())
	return notifier.Event{}
}

// The Retry-After is 5 s, and so longer than both timeouts.
//
// Promise: A wait for a provider uses no attempt and no start-to-close time
func TestTransportWaitsOutARejectionInOneAttempt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	provider, s := newProvider(t), newSetup(t, redistest.Shared(t).URL())
	s.serve(t, sdkworker.Options{}, generateAt(provider.Client().URL))
	options := attempts(1)
	options.StartToCloseTimeout, options.HeartbeatTimeout = tight, tight

	provider.RejectNext()
	run := s.start(ctx, t, callActivities, calls{Options: options})
	waiting := s.untilWaitingForAccount(ctx, t, run)
	must(t, run.Get(ctx, nil))

	host := strings.TrimPrefix(provider.Client().URL, "http://")
	if got := waiting.Wait.Describe(time.Now()); !strings.HasPrefix(got, "waiting for "+host+" mock ") || !strings.Contains(got, "paused after a 429") {
		t.Errorf("got %q; want the account and its pause", got)
	}
	events := s.events(ctx, t, run.GetID())
	var statuses []notifier.Status
	for _, ev := range events {
		if ev.Attempt > 0 {
			statuses = append(statuses, ev.Status)
		}
	}
	want := []notifier.Status{notifier.StatusRunning, notifier.StatusWaiting, notifier.StatusRunning, notifier.StatusSuccess}
	if !slices.Equal(slices.Compact(statuses), want) {
		t.Errorf("got %v; want %v", statuses, want)
	}
	text, err := json.Marshal(events)
	must(t, err)
	_, metrics := s.get(t, "/metrics")
	if strings.Contains(string(text)+metrics, "SECRET") || !s.hasMetric(t, `redis_provider_requests_total{host="`+host+`"} 2`) {
		t.Errorf("want two requests in the metrics, and the key nowhere:\n%s\n%s", text, metrics)
	}
}

// Promise: A rejection pauses its account on all workers
func TestTransportPausesAnotherProcess(t *testing.T) {
	t.Parallel()
	for name, redisURL := range map[string]string{"server": redistest.Shared(t).URL(), "cluster": redistest.SharedCluster(t).URL()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			provider, s := newProvider(t), newSetup(t, redisURL)
			s.serve(t, sdkworker.Options{}, generateAt(provider.Client().URL))
			elsewhere := attempts(1)
			elsewhere.TaskQueue = newID()
			workerProcess{RedisURL: redisURL, Queue: elsewhere.TaskQueue, Provider: provider.Client().URL}.start(t)

			provider.RejectNext()
			rejected := s.start(ctx, t, callActivities, calls{Options: attempts(1)})
			s.untilWaitingForAccount(ctx, t, rejected)
			must(t, s.run(ctx, t, callActivities, calls{Options: elsewhere}))
			must(t, rejected.Get(ctx, nil))
			if early, after := provider.Calls().DuringRetryAfter(); early > 0 {
				t.Errorf("%d calls came during the Retry-After, after %v", early, after)
			}
		})
	}
}

func TestTransportSendsByTemporalsPriority(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	provider, s := newProvider(t), newSetup(t, redistest.Shared(t).URL())
	s.serve(t, sdkworker.Options{}, generateAt(provider.Client().URL))

	provider.RejectAll(529, time.Hour)
	batch := s.start(ctx, t, callActivities, calls{Options: attempts(1)})
	s.untilWaitingForAccount(ctx, t, batch)
	urgent := client.StartWorkflowOptions{ID: newID(), Priority: temporal.Priority{PriorityKey: 1}}
	chat := s.startWith(ctx, t, urgent, callActivities, calls{Options: attempts(1)})
	s.untilWaitingForAccount(ctx, t, chat)
	provider.RejectAll(529, 0)
	must(t, chat.Get(ctx, nil))
	must(t, batch.Get(ctx, nil))

	all := provider.Calls()
	if first := all[all.Rejected()].Prompt; first != chat.GetID() {
		t.Errorf("the first call after the overload was that of %s; want the chat's", first)
	}
}

// Promise: Redis fails no request to a provider
func TestTransportContinuesInAnOutage(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	provider, s := newProvider(t), newCuttable(t)
	s.serve(t, sdkworker.Options{}, generateAt(provider.Client().URL))
	must(t, s.run(ctx, t, callActivities, calls{Options: attempts(1)}))

	s.cut(ctx, t)
	provider.RejectNext()
	rejected := s.start(ctx, t, callActivities, calls{Options: attempts(1)})
	testinfra.EventuallyContext(ctx, t, "the worker has the rejection", func() bool {
		_, metrics := s.get(t, "/metrics")
		return strings.Contains(metrics, `status="429"} 1`)
	})
	must(t, s.run(ctx, t, callActivities, calls{N: 3, Options: attempts(1)}))
	must(t, rejected.Get(ctx, nil))
	if early, _ := provider.Calls().DuringRetryAfter(); early > 0 {
		t.Errorf("%d calls came during the Retry-After", early)
	}
}
