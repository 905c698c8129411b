//go:build integration

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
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
	sub, err := hub.Subscribe(ctx, run.GetID(), notifier.FromStart(), notifier.WithStatusSource(nil))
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

// The Retry-After is longer than both timeouts.
//
// Promise: provider-wait
func TestTransportWaitsOutARejectionInOneAttempt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	provider, s := newProvider(t), newSetup(t, redistest.Shared(t).URL())
	s.serve(t, sdkworker.Options{}, generateAt(provider.Client().URL))
	options := attempts(1)
	options.StartToCloseTimeout, options.HeartbeatTimeout = tight, tight

	provider.RejectNextFor(beyondTight)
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

// The headers of this rejection show that the account has no tokens left.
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
	urgent := client.StartWorkflowOptions{ID: newID(), Priority: temporal.Priority{PriorityKey: 1}}
	batchWaits := make(chan struct{})
	generate := generateAt(provider.Client().URL)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		if activity.GetInfo(ctx).WorkflowExecution.ID == urgent.ID {
			<-batchWaits
		}
		return generate(ctx)
	})
	// The chat starts first, so that it needs no request to Temporal during the pause.
	chat := s.startWith(ctx, t, urgent, callActivities, calls{Options: attempts(1)})
	s.untilPending(ctx, t, chat, "the chat has started", isStarted)

	provider.RejectNextFor(beyondTight)
	batch := s.start(ctx, t, callActivities, calls{Options: attempts(1)})
	s.untilWaitingForAccount(ctx, t, batch)
	close(batchWaits)
	s.untilWaitingForAccount(ctx, t, chat)
	must(t, chat.Get(ctx, nil))
	must(t, batch.Get(ctx, nil))

	all := provider.Calls()
	if first := all[all.Rejected()].Prompt; first != chat.GetID() {
		t.Errorf("the first call after the pause was that of %s; want the chat's", first)
	}
}

// Promise: redis-fails-no-request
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

// getThrough sends a GET through a Transport, and returns an error unless the status is 200.
func getThrough(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := (&http.Client{Transport: &temporalredis.Transport{}}).Do(request)
	if err != nil {
		return err
	}
	_ = response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return statusError(response.StatusCode)
	}
	return nil
}

type statusError int

func (e statusError) Error() string { return fmt.Sprint("status ", int(e)) }

func TestTransportWaitsOfOneAttemptShareHeartbeatsAndStatus(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	busyUntil := sync.OnceValue(func() time.Time { return time.Now().Add(2 * time.Second) })
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if time.Now().Before(busyUntil()) {
			w.Header().Set("Retry-After", "2")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	t.Cleanup(api.Close)
	s := newSetup(t, redistest.Shared(t).URL())
	heartbeats := countRequests[*workflowservice.RecordActivityTaskHeartbeatRequest](t, s)
	const requests = 40
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		errs := make([]error, requests)
		var all sync.WaitGroup
		for i := range errs {
			all.Go(func() { errs[i] = getThrough(ctx, api.URL) })
		}
		all.Wait()
		return errors.Join(errs...)
	})
	options := attempts(1)
	options.HeartbeatTimeout = 20 * time.Second
	run := s.start(ctx, t, callActivities, calls{Options: options})
	must(t, run.Get(ctx, nil))
	if sent, events := heartbeats.Load(), len(s.events(ctx, t, run.GetID())); sent < 1 || sent > requests/4 || events > requests/2 {
		t.Errorf("got %d heartbeats and %d events for %d requests; want a few", sent, events, requests)
	}
}

func TestTransportDelaysTheRetryUntilAWindowResets(t *testing.T) {
	t.Parallel()
	const policys = 20 * time.Second
	ownDelay := temporal.NewApplicationErrorWithOptions("later", "Own", temporal.ApplicationErrorOptions{NextRetryDelay: time.Minute})
	for name, c := range map[string]struct {
		reset, scheduleToClose time.Duration
		then                   func(ctx context.Context, url string, err error) error
		want                   time.Duration
		errorType              string
	}{
		"until the reset":          {reset: 30 * time.Minute, want: 30 * time.Minute, errorType: "statusError"},
		"an hour at most":          {reset: 24 * time.Hour, want: time.Hour, errorType: "statusError"},
		"before schedule-to-close": {reset: 30 * time.Minute, scheduleToClose: 10 * time.Minute, want: 9 * time.Minute, errorType: "statusError"},
		"unless the error has a delay": {
			reset: 30 * time.Minute, want: time.Minute, errorType: "Own",
			then: func(context.Context, string, error) error { return ownDelay },
		},
		"unless a later request has succeeded": {
			reset: 30 * time.Minute, want: policys, errorType: "joinError",
			then: func(ctx context.Context, url string, err error) error {
				return errors.Join(err, getThrough(ctx, url+"/other"))
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			api := httptest.NewServer(usedUpUntil(time.Now().Add(c.reset)))
			t.Cleanup(api.Close)
			s := newSetup(t, redistest.Shared(t).URL())
			s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
				err := getThrough(ctx, api.URL)
				if c.then != nil {
					return c.then(ctx, api.URL, err)
				}
				return err
			})
			options := attempts(3)
			options.RetryPolicy.InitialInterval, options.RetryPolicy.MaximumInterval = policys, policys
			options.ScheduleToCloseTimeout = c.scheduleToClose
			run := s.start(ctx, t, callActivities, calls{Options: options})
			s.untilPending(ctx, t, run, "the first attempt has failed", func(a *pendingActivity) bool {
				if a.GetAttempt() < 2 {
					return false
				}
				delay, errorType := time.Until(a.GetScheduledTime().AsTime()), a.GetLastFailure().GetApplicationFailureInfo().GetType()
				if (delay-c.want).Abs() > 15*time.Second || errorType != c.errorType {
					t.Errorf("got a retry in %v after a %q; want %v and %q", delay, errorType, c.want, c.errorType)
				}
				return true
			})
			must(t, s.client.TerminateWorkflow(ctx, run.GetID(), "", ""))
		})
	}
}

// usedUpUntil is an API whose limit "core" is used up. The path /other does not count against it.
func usedUpUntil(reset time.Time) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/other" {
			return
		}
		for name, value := range map[string]any{"Limit": 60, "Remaining": 0, "Reset": reset.Unix(), "Resource": "core"} {
			w.Header().Set("X-Ratelimit-"+name, fmt.Sprint(value))
		}
		w.WriteHeader(http.StatusForbidden)
	}
}
