package activitytask

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
)

// returningServer is unavailable until a time. It has one paused activity.
type returningServer struct {
	*fakeServer
	returnsAt time.Time
	attempt   int32
	rejects   string // the name of a request
	executed  []string
}

func (s *returningServer) execute(request string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	switch {
	case time.Now().Before(s.returnsAt):
		return serviceerror.NewUnavailable("no route")
	case request == s.rejects:
		return serviceerror.NewPermissionDenied("no", "")
	}
	s.executed = append(s.executed, request)
	return nil
}

func (s *returningServer) UnpauseActivity(
	context.Context, *workflowservice.UnpauseActivityRequest, ...grpc.CallOption,
) (*workflowservice.UnpauseActivityResponse, error) {
	return nil, s.execute("unpause")
}

func (s *returningServer) UpdateActivityOptions(
	context.Context, *workflowservice.UpdateActivityOptionsRequest, ...grpc.CallOption,
) (*workflowservice.UpdateActivityOptionsResponse, error) {
	return nil, s.execute("update")
}

func (s *returningServer) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	pending := []*workflowpb.PendingActivityInfo{{Attempt: s.attempt, State: enumspb.PENDING_ACTIVITY_STATE_STARTED}}
	return &workflowservice.DescribeWorkflowExecutionResponse{PendingActivities: pending}, s.execute("describe")
}

func TestReport_undoes_the_pause_however_long_Temporal_is_unavailable(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		outage  time.Duration
		attempt int32
		isLate  bool
		rejects string
		want    []string
	}{
		"no outage":                {want: []string{"report", "unpause"}},
		"the report is too late":   {isLate: true, attempt: 1, want: []string{"unpause", "describe", "update"}},
		"only the report is lost":  {outage: 16 * time.Second, attempt: 1, want: []string{"unpause", "describe", "update"}},
		"an hour":                  {outage: time.Hour, attempt: 1, want: []string{"unpause", "describe", "update"}},
		"the attempt has ended":    {outage: time.Hour, attempt: 2, want: []string{"unpause", "describe"}},
		"the worker may not query": {outage: time.Hour, rejects: "describe", want: []string{"unpause", "update"}},
		"it may not unpause":       {outage: time.Hour, rejects: "unpause"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, _, fake := begin(t, options{startToClose: time.Hour})
			s := &returningServer{fakeServer: fake, returnsAt: time.Now().Add(test.outage), attempt: test.attempt, rejects: test.rejects}
			var log telemetrytest.Log
			c.server.service, c.task.logger = s, slog.New(slog.NewTextHandler(&log, nil))
			c.server.execution = &commonpb.WorkflowExecution{WorkflowId: "w"}
			c.unpauseWithin, c.expired = new(time.Second), test.isLate
			_ = report(t.Context(), []byte(c.task.token), time.Now(), func(context.Context) error { return s.execute("report") })
			if took := time.Since(fake.began); took > 2*requestTimeout {
				t.Errorf("%s: the report took %v, which would delay a stop", name, took)
			}

			synctest.Sleep(time.Until(s.returnsAt) + time.Minute)
			if !slices.Equal(s.executed, test.want) || s.requests > 1200 {
				t.Errorf("%s: got %q after %d requests; want %q, with a backoff", name, s.executed, s.requests, test.want)
			}
			if strings.Contains(log.String(), "stays paused") != (test.rejects == "unpause") {
				t.Errorf("%s: got the log %q", name, log.String())
			}
		})
	}
}

func TestOwnPause_gives_up_when_the_client_is_closed(t *testing.T) {
	t.Parallel()
	var log telemetrytest.Log
	pause := ownPause{server: closedServer(t), logger: slog.New(slog.NewTextHandler(&log, nil))}
	pause.undo()
	if err := pause.restartTimers(t.Context()); !isFinal(err) || !strings.Contains(log.String(), "stays paused") {
		t.Errorf("got %v, and the log %q; want a final error, and the operator's remedy", err, log.String())
	}
}
