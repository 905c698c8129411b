//go:build integration && nightly

package doctor

import (
	"context"
	"strings"
	"testing"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	taskqueuepb "go.temporal.io/api/taskqueue/v1"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc/codes"
)

// roomyTimeout replaces shortTimeout, so that the check reaches each step on a busy machine too.
const roomyTimeout = 6 * time.Second

func TestExtension_reports_what_a_server_does_wrong(t *testing.T) {
	t.Parallel()
	address := sharedServer(t)
	reject := failWith(codes.InvalidArgument)
	for name, test := range map[string]struct {
		step   string
		change change
		want   severity
		text   string
	}{
		"nothing":                           {want: none},
		"ignores more time":                 {"short: extend", ignore, broken, "LockWait and Pause.HoldFor"},
		"ignores a longer start-to-close":   {"short: extend", without("start_to_close_timeout"), broken, "timed it out anyway"},
		"rejects more time":                 {"short: extend", reject, limited, "rejected more time"},
		"rejects an update of no field":     {"long: read", reject, limited, "rejected an update of no field"},
		"returns no options":                {"long: read", ignore, broken, "does not return its options"},
		"returns no retry policy":           {"long: read", omitRetryPolicy, broken, "does not return its options"},
		"returns no options after a change": {"long: add attempt", omitRetryPolicy, broken, "after a change"},
		"rejects a higher maximum":          {"long: add attempt", reject, limited, "stay in their worker"},
		"does not shorten a delay":          {"long: wake", ignore, limited, "does not shorten the delay"},
		"rejects the update of a retry":     {"long: wake", reject, limited, "cannot wake"},
		"ignores a pause":                   {"short: pause", ignore, broken, "did not retry"},
		"ignores an unpause":                {"short: unpause", ignore, broken, "stays paused"},
		"has no pause":                      {"short: pause", failWith(codes.Unimplemented), limited, "request to pause"},
		"rejects an unpause":                {"short: unpause", reject, limited, "request to unpause"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := newChangedServer(t, address, test.step, test.change)
			got := worstProblem(t.Context(), server.client, roomyTimeout, time.Minute)
			if got.severity != test.want || !strings.Contains(got.text, test.text) {
				t.Errorf("got %+v; want severity %d with %q", got, test.want, test.text)
			}
			server.wantCleanEnd(t)
		})
	}
}

func TestExtension_is_not_checked_if_any_request_fails(t *testing.T) {
	t.Parallel()
	address := sharedServer(t)
	steps := []string{
		"StartWorkflowExecution", "short: extend", "signal " + timerSignal,
		"long: read", "long: add attempt", "long: fail", "long: wake", "long: describe",
		"short: pause", "short: add attempt", "short: fail", "short: unpause", "short: describe",
	}
	for _, step := range steps {
		for _, code := range []codes.Code{codes.PermissionDenied, codes.ResourceExhausted, codes.Unavailable, codes.DeadlineExceeded} {
			isRetriedBySDK := !strings.Contains(step, ":") && (code == codes.ResourceExhausted || code == codes.Unavailable)
			if isRetriedBySDK { // that ends like a request without a response, which the next test has
				continue
			}
			t.Run(step+"/"+code.String(), func(t *testing.T) {
				t.Parallel()
				server := newChangedServer(t, address, step, failWith(code))
				got := worstProblem(t.Context(), server.client, roomyTimeout, time.Minute)
				if got.severity != unchecked || !strings.Contains(got.text, injectedError) {
					t.Errorf("got %+v; want that the check could not be made, with the error", got)
				}
				server.wantCleanEnd(t)
			})
		}
	}
}

func TestExtension_is_not_checked_if_the_server_is_slow(t *testing.T) {
	t.Parallel()
	address := sharedServer(t)
	for name, test := range map[string]struct {
		step   string
		change change
	}{
		"the start gets no response":      {"StartWorkflowExecution", executeAndHang},
		"the signal gets no response":     {"signal " + timerSignal, executeAndHang},
		"a requeue gets no response":      {"long: fail", executeAndHang},
		"a pause gets no response":        {"short: pause", executeAndHang},
		"more time is requested too late": {"short: extend", sendLate},
		"no workflow task arrives":        {"PollWorkflowTaskQueue", hang},
		"no activity task arrives":        {"PollActivityTaskQueue", hang},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := newChangedServer(t, address, test.step, test.change)
			if got := worstProblem(t.Context(), server.client, roomyTimeout, 2*roomyTimeout); got.severity != unchecked {
				t.Errorf("got %+v; want that the check could not be made", got)
			}
			server.wantCleanEnd(t)
		})
	}
}

func TestExtension_is_not_checked_if_the_retry_after_a_pause_times_out_in_its_queue(t *testing.T) {
	t.Parallel()
	server := newChangedServer(t, sharedServer(t), "short: unpause", moveToIdleQueue)
	got := worstProblem(t.Context(), server.client, roomyTimeout, time.Minute)
	if got.severity != unchecked || !strings.Contains(got.text, "was queued") {
		t.Errorf("got %+v; want that the check could not be made, because the task was queued", got)
	}
	server.wantCleanEnd(t)
}

func TestExtension_terminates_its_workflow_if_the_signal_to_end_is_denied(t *testing.T) {
	t.Parallel()
	server := newChangedServer(t, sharedServer(t), "signal "+endSignal, failWith(codes.PermissionDenied))
	if got := worstProblem(t.Context(), server.client, roomyTimeout, time.Minute); got.severity != none {
		t.Errorf("got %+v; want no problem", got)
	}
	server.wantCleanEnd(t)
}

// ignore accepts a request, and does nothing.
func ignore(context.Context, rpc) error { return nil }

func omitRetryPolicy(_ context.Context, c rpc) error {
	if err := c.send(); err != nil {
		return err
	}
	c.response.(interface {
		GetActivityOptions() *activitypb.ActivityOptions
	}).GetActivityOptions().RetryPolicy = nil
	return nil
}

func hang(ctx context.Context, _ rpc) error {
	<-ctx.Done()
	return ctx.Err()
}

func executeAndHang(ctx context.Context, c rpc) error {
	_ = c.send()
	return hang(ctx, c)
}

// sendLate sends a request when the short activity has timed out.
func sendLate(ctx context.Context, c rpc) error {
	select {
	case <-time.After(2 * roomyTimeout):
	case <-ctx.Done():
	}
	return c.send()
}

// moveToIdleQueue moves the short activity to a task queue that no worker polls, and then sends the request to unpause it.
func moveToIdleQueue(ctx context.Context, c rpc) error {
	short := requestsAbout(c.service, "default", workflow.Execution{ID: c.workflowID}, "short")
	idle := &activitypb.ActivityOptions{TaskQueue: &taskqueuepb.TaskQueue{Name: uniqueName()}}
	if _, err := short.update(ctx, idle, "task_queue.name"); err != nil {
		return err
	}
	return c.send()
}
