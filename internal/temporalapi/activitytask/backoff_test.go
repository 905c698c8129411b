package activitytask

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/testsuite"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestBegin_sets_the_maximum_interval_to_the_backoff_without_requeues(t *testing.T) {
	t.Parallel()
	const sec, configuredMax, configuredAttempts = time.Second, time.Minute, 10
	for name, test := range map[string]struct {
		attempt, added     int32
		present            time.Duration
		isRejected         bool
		want, wantCodeSees time.Duration
	}{
		"no requeue":             {attempt: 3, present: configuredMax, want: configuredMax, wantCodeSees: configuredMax},
		"the first run":          {attempt: 7, added: 6, present: configuredMax, want: 5*sec + 1, wantCodeSees: configuredMax},
		"the second run":         {attempt: 8, added: 6, present: 5*sec + 1, want: 10*sec + 1, wantCodeSees: configuredMax},
		"2,000 requeues":         {attempt: 2001, added: 2000, present: 5*sec + 1, want: 5*sec + 1, wantCodeSees: configuredMax},
		"at the maximum":         {attempt: 11, added: 6, present: 40*sec + 1, want: configuredMax, wantCodeSees: configuredMax},
		"after a reset":          {attempt: 1, added: 6, present: 5*sec + 1, want: configuredMax, wantCodeSees: configuredMax},
		"an operator's maximum":  {attempt: 7, added: 6, present: 30 * sec, want: 30 * sec, wantCodeSees: 30 * sec},
		"a mark on a higher one": {attempt: 7, added: 6, present: time.Hour + 1, want: time.Hour + 1, wantCodeSees: time.Hour + 1},
		"a rejection":            {attempt: 7, added: 6, present: configuredMax, isRejected: true, want: configuredMax, wantCodeSees: configuredMax},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				scheduled := options{startToClose: 10 * sec, attempts: configuredAttempts + test.added}
				f := &fakeServer{
					t: t, began: time.Now(), options: scheduled.lengthen(time.Minute, 0),
					initialInterval: 5 * sec, maxInterval: test.present, keepsMaxInterval: test.isRejected,
				}
				next := task{hasConnection: true, token: rand.Text(), attempt: test.attempt, options: scheduled, started: f.began, scheduled: f.began}
				c := newClock(next, &server{service: f})
				clocks.Store(next.token, c)
				defer c.forget()

				info := activity.Info{TaskToken: []byte(next.token), RetryPolicy: &temporal.RetryPolicy{MaximumInterval: test.present}}
				Begin(t.Context(), info, Call{Known: true, Attempts: configuredAttempts, MaxInterval: configuredMax})
				Restore(&info, c)
				if seen := info.RetryPolicy.MaximumInterval; f.maxInterval != test.want || seen != test.wantCodeSees {
					t.Errorf("the server has %v, and the code sees %v; want %v and %v", f.maxInterval, seen, test.want, test.wantCodeSees)
				}
				if got := f.options.startToClose; got > scheduled.startToClose+unit || !c.IsExtendable() {
					t.Errorf("start-to-close is %v, extendable: %v; want it restored and extendable", got, c.IsExtendable())
				}
			})
		})
	}
}

// The program's codec or interceptors may fail an attempt before Begin.
func TestFailure_before_Begin_gets_the_backoff_without_requeues(t *testing.T) {
	t.Parallel()
	const sec, lowered = time.Second, 5*time.Second + loweredMark
	known, unknown := &Call{Known: true, Attempts: 10, MaxInterval: time.Minute}, &Call{Attempts: 10}
	for name, test := range map[string]struct {
		call             *Call // nil: the worker cannot read headers
		attempt, added   int32
		maxInterval      time.Duration
		isDenied, begins bool
		want             time.Duration // 0: the server's
		wantRequests     bool
	}{
		"the first run":                 {call: known, attempt: 7, added: 6, maxInterval: time.Minute, want: 5 * sec, wantRequests: true},
		"no requeue":                    {call: known, attempt: 7},
		"after a reset":                 {call: known, attempt: 1, added: 6},
		"a header without attempts":     {call: unknown, attempt: 7, added: 6},
		"an unread header":              {attempt: 7, added: 6},
		"a denial after a requeue":      {call: known, attempt: 8, added: 6, maxInterval: lowered, isDenied: true, want: 10 * sec, wantRequests: true},
		"a denial, perhaps no requeue":  {call: known, attempt: 8, added: 6, maxInterval: time.Minute, isDenied: true, wantRequests: true},
		"a denial and unknown attempts": {call: unknown, attempt: 8, added: 6, maxInterval: lowered, isDenied: true, begins: true, wantRequests: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			scheduled := options{startToClose: time.Minute, attempts: known.Attempts + test.added}
			f := &fakeServer{t: t, began: time.Now(), options: scheduled.lengthen(time.Minute, 0), initialInterval: 5 * sec, maxInterval: test.maxInterval}
			if test.isDenied {
				f.rejection = new(serviceerror.PermissionDenied)
			}
			token := f.dispatch(test.attempt, test.call)
			if test.begins {
				Begin(t.Context(), activity.Info{TaskToken: token}, *test.call)
			}
			failure := temporal.GetDefaultFailureConverter().ErrorToFailure(errors.New("cannot decode"))
			correctBackoff(t.Context(), &workflowservice.RespondActivityTaskFailedRequest{TaskToken: token, Failure: failure})
			got := failure.GetApplicationFailureInfo().GetNextRetryDelay().AsDuration()
			if got != test.want || (f.requests > 0) != test.wantRequests {
				t.Errorf("%s: got the delay %v after %d requests; want %v, with requests: %t", name, got, f.requests, test.want, test.wantRequests)
			}
		})
	}
}

// dispatch passes an attempt to a Connection. call is what its header has, and may be nil.
func (f *fakeServer) dispatch(attempt int32, call *Call) (token []byte) {
	var callOf func(*commonpb.Header) Call
	if call != nil {
		callOf = func(*commonpb.Header) Call { return *call }
	}
	token = []byte(rand.Text())
	newConnection().arrive(new(workflowservice.PollActivityTaskQueueRequest), &workflowservice.PollActivityTaskQueueResponse{
		TaskToken: token, Attempt: attempt, WorkflowExecution: &commonpb.WorkflowExecution{WorkflowId: "workflow"},
		ScheduledTime: timestamppb.Now(), StartToCloseTimeout: durationpb.New(withoutUnits(f.options.startToClose)),
		RetryPolicy: &commonpb.RetryPolicy{
			MaximumAttempts: f.options.attempts, BackoffCoefficient: 2,
			InitialInterval: durationpb.New(f.initialInterval), MaximumInterval: durationpb.New(f.maxInterval),
		},
	}, nil, &Worker{CallOf: callOf}, "")
	c := clockOf(token)
	c.server.service = f
	f.t.Cleanup(func() { c.forget() })
	return token
}

// An attempt that times out in the program's codec reports no failure that could bring its own delay.
func TestPropagator_lowers_the_maximum_interval_before_the_arguments_are_decoded(t *testing.T) {
	t.Parallel()
	scheduled := options{startToClose: time.Hour, attempts: 16}
	f := &fakeServer{t: t, began: time.Now(), options: scheduled.lengthen(time.Minute, 0), initialInterval: 5 * time.Second, maxInterval: time.Minute}
	c := clockOf(f.dispatch(7, &Call{Known: true, Attempts: 10, MaxInterval: time.Minute}))
	extract := func(ctx context.Context) error {
		token := string(activity.GetInfo(ctx).TaskToken)
		clocks.Store(token, c)
		defer clocks.Delete(token)
		_, err := Propagator{}.Extract(ctx, nil)
		return err
	}
	env := new(testsuite.WorkflowTestSuite).NewTestActivityEnvironment()
	env.RegisterActivity(extract)
	_, err := env.ExecuteActivity(extract)
	if want := 5*time.Second + loweredMark; err != nil || f.maxInterval != want {
		t.Errorf("got %v, %v; want %v", f.maxInterval, err, want)
	}
}
