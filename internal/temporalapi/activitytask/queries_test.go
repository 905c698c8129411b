package activitytask

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	failurepb "go.temporal.io/api/failure/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"google.golang.org/grpc"
)

// cancelingServer has a canceled activity for some time. Its responses are 100 ms old when they arrive.
type cancelingServer struct {
	runServer
	from, to time.Time
}

func (s *cancelingServer) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	s.requests.Add(1)
	described := new(workflowservice.DescribeWorkflowExecutionResponse)
	if now := time.Now(); now.After(s.from) && now.Before(s.to) {
		described.PendingActivities = []*workflowpb.PendingActivityInfo{{State: enumspb.PENDING_ACTIVITY_STATE_CANCEL_REQUESTED}}
	}
	<-time.After(100 * time.Millisecond)
	return described, nil
}

func TestQueries_share_only_requests_from_after_a_wait_began(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &cancelingServer{from: time.Now().Add(time.Millisecond), to: time.Now().Add(25 * time.Second)}
		var shared Queries
		await := func() error {
			return shared.AwaitCanceled(t.Context(), NewWatcher(server, activity.Info{}), func(open []Canceled) bool { return len(open) == 0 })
		}
		var waiters sync.WaitGroup
		waiters.Go(func() { _ = await() }) // its request is in flight during the cancellation
		for range 100 {
			<-time.After(10 * time.Millisecond)
			waiters.Go(func() {
				if err := await(); err != nil || time.Now().Before(server.to) || time.Since(server.to) > 3*time.Second {
					t.Errorf("got %v, %v after the activity has closed; want nil soon after", err, time.Since(server.to))
				}
			})
		}
		waiters.Wait()
		if got := server.requests.Load(); got > 40 || len(shared.queries) > 0 {
			t.Errorf("got %d requests, and %d runs are left; want about as many as for one waiter, and none", got, len(shared.queries))
		}
	})
}

// scriptedServer gives its responses in order, and repeats the last one.
type scriptedServer struct {
	runServer
	script []scriptedResponse
}

// scriptedResponse is an error, or has one pending activity.
type scriptedResponse struct {
	attempt     int32
	lastFailure string
	err         error
}

func (s *scriptedServer) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	r := s.script[min(int(s.requests.Add(1)), len(s.script))-1]
	if r.err != nil {
		return nil, r.err
	}
	pending := []*workflowpb.PendingActivityInfo{{Attempt: r.attempt, LastFailure: &failurepb.Failure{Message: r.lastFailure}}}
	return &workflowservice.DescribeWorkflowExecutionResponse{PendingActivities: pending}, nil
}

func TestAwaitCanceled_does_not_take_an_error_for_the_end_of_its_wait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &scriptedServer{script: []scriptedResponse{{err: new(serviceerror.Unavailable)}, {attempt: 1}}}
		err := new(Queries).AwaitCanceled(t.Context(), NewWatcher(server, activity.Info{}), func(open []Canceled) bool { return len(open) == 0 })
		if got := server.requests.Load(); err != nil || got != 2 {
			t.Errorf("got %v after %d requests; want nil after 2", err, got)
		}
	})
}

func TestLastFailure_returns_the_failure_that_precedes_its_attempt(t *testing.T) {
	t.Parallel()
	type script = []scriptedResponse
	const ms, timeout = time.Millisecond, 120 * time.Millisecond
	stale, current := scriptedResponse{attempt: 2, lastFailure: "first"}, scriptedResponse{attempt: 3, lastFailure: "second"}
	denied, down := scriptedResponse{err: new(serviceerror.PermissionDenied)}, scriptedResponse{err: new(serviceerror.Unavailable)}
	for name, test := range map[string]struct {
		script    script        // has a response for each expected request
		sharedAge time.Duration // of the first response, which another attempt has requested; 0: there is no other
		isHurried bool
		want      scriptedResponse
		wantTime  time.Duration
	}{
		"its own request":                  {script: script{current}, want: current},
		"its own request counts otherwise": {script: script{stale}, want: stale},
		"a shared response":                {script: script{current}, sharedAge: 1999 * ms, want: current},
		"an expired response":              {script: script{current, current}, sharedAge: 2001 * ms, want: current},
		"a response from before it failed": {script: script{stale, current}, sharedAge: time.Second, want: current},
		"an earlier denial":                {script: script{denied, current}, sharedAge: time.Second, want: current},
		"a denial":                         {script: script{denied}, want: denied},
		"a transient error":                {script: script{down, current}, want: current, wantTime: 50 * ms},
		"an error, in a hurry":             {script: script{down}, isHurried: true, want: down},
		"an earlier error, in a hurry":     {script: script{down, current}, sharedAge: ms, isHurried: true, want: current},
	} {
		synctest.Test(t, func(t *testing.T) {
			server, shared := &scriptedServer{script: test.script}, new(Queries)
			lookUp := func(w *Watcher) (*failurepb.Failure, error) {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				return shared.LastFailure(ctx, w, func() bool { return !test.isHurried })
			}
			if test.sharedAge > 0 {
				_, _ = lookUp(NewWatcher(server, activity.Info{ActivityID: "other", Attempt: 2}))
				<-time.After(test.sharedAge)
			}
			began := time.Now()
			got, err := lookUp(NewWatcher(server, activity.Info{Attempt: 3}))
			if got.GetMessage() != test.want.lastFailure || !errors.Is(err, test.want.err) {
				t.Errorf("%s: got %v, %v; want %+v", name, got, err, test.want)
			}
			if requests, took := int(server.requests.Load()), time.Since(began); requests != len(test.script) || took != test.wantTime {
				t.Errorf("%s: got %d requests in %v; want %d in %v", name, requests, took, len(test.script), test.wantTime)
			}
		})
	}
}

func TestLastFailure_retries_only_until_its_context_is_done(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		script := slices.Repeat([]scriptedResponse{{err: new(serviceerror.Unavailable)}}, 100)
		server := &scriptedServer{script: append(script, scriptedResponse{attempt: 2})}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := new(Queries).LastFailure(ctx, NewWatcher(server, activity.Info{Attempt: 2}), func() bool { return true })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v after %d requests; want the context's error", err, server.requests.Load())
		}
	})
}
