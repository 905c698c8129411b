//go:build integration

package doctor

import (
	"context"
	"log/slog"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
)

func TestExtension_fails_if_the_server_ignores_a_higher_maximum_of_attempts(t *testing.T) {
	t.Parallel()
	server := newChangedServer(t, sharedServer(t), "long: add attempt", without("retry_policy.maximum_attempts"))
	got := server.runCheck(t)
	if got.Status != statusFail || !strings.Contains(got.Text, "did not start it") || !strings.Contains(got.Text, "Pause.Attempts") {
		t.Errorf("got %+v; want a failure with its cause and the remedy", got)
	}
}

func TestExtension_is_not_checked_if_a_request_is_denied_or_throttled(t *testing.T) {
	t.Parallel()
	address := sharedServer(t)
	for step, code := range map[string]codes.Code{"long: read": codes.PermissionDenied, "long: add attempt": codes.ResourceExhausted} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			got := newChangedServer(t, address, step, failWith(code)).runCheck(t)
			if got.Status != statusWarn || !strings.HasPrefix(got.Text, "not checked: ") {
				t.Errorf("got %+v; want a warning that the check could not be made", got)
			}
		})
	}
}

func sharedServer(t *testing.T) (address string) {
	t.Helper()
	address, stop, err := devserver.Shared(t.Context())
	testinfra.Must(t, err)
	t.Cleanup(stop)
	return address
}

// rpc is a request of the check on its way to the server.
type rpc struct {
	request, response any
	send              func() error // lets the server fill in response

	service    workflowservice.WorkflowServiceClient
	workflowID string
}

// change handles a request in place of the server.
type change func(context.Context, rpc) error

const injectedError = "injected error"

func failWith(code codes.Code) change {
	return func(context.Context, rpc) error { return grpcstatus.Error(code, injectedError) }
}

// without accepts an update, but does not apply these fields.
func without(fields ...string) change {
	return func(_ context.Context, c rpc) error {
		mask := c.request.(update).GetUpdateMask()
		mask.Paths = slices.DeleteFunc(mask.Paths, func(field string) bool { return slices.Contains(fields, field) })
		return c.send()
	}
}

// update is a request of UpdateActivityOptions or of its successor.
type update interface {
	GetUpdateMask() *fieldmaskpb.FieldMask
}

// changedServer is a client of a real server, for which one step of the check is changed.
type changedServer struct {
	client client.Client
	step   string // as stepOf names it
	change change

	mu         sync.Mutex
	workflowID string
	hasFailed  bool // the first attempt of the long activity has been ended
	hasPaused  bool // the short activity has been paused
	wasChanged bool
}

func newChangedServer(t *testing.T, address, step string, change change) *changedServer {
	t.Helper()
	s := &changedServer{step: step, change: endingWith(t, change)}
	connection := devserver.Connection()
	connection.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(s.intercept)}
	var err error
	s.client, err = client.Dial(client.Options{
		HostPort: address, Logger: sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler)), ConnectionOptions: connection,
	})
	testinfra.Must(t, err)
	t.Cleanup(s.client.Close)
	return s
}

// endingWith cancels the context of a change when the test ends. If the server ends the polls of a stopping worker itself,
// the SDK does not cancel them. A poll that never reaches the server would then hang for over a minute.
func endingWith(t *testing.T, change change) change {
	t.Helper()
	return func(ctx context.Context, c rpc) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stop := context.AfterFunc(t.Context(), cancel)
		defer stop()
		return change(ctx, c)
	}
}

// runCheck runs the check as the command does, and returns its finding.
func (s *changedServer) runCheck(t *testing.T) finding {
	t.Helper()
	d := doctorCommand{Timeout: time.Minute}
	checkExtension(t.Context(), &d, s.client)
	s.wantCleanEnd(t)
	return d.findings[0]
}

// wantCleanEnd fails if the check has not reached the changed step, or has left its workflow running.
func (s *changedServer) wantCleanEnd(t *testing.T) {
	t.Helper()
	s.mu.Lock()
	workflowID, missedStep := s.workflowID, s.step != "" && !s.wasChanged
	s.mu.Unlock()
	if missedStep {
		t.Errorf("the check did not reach the step %q", s.step)
	}
	run, err := s.client.DescribeWorkflowExecution(context.WithValue(t.Context(), unchangedKey{}, true), workflowID, "")
	if !isGone(err) {
		testinfra.Must(t, err)
	}
	if run.GetWorkflowExecutionInfo().GetStatus() == enumspb.WORKFLOW_EXECUTION_STATUS_RUNNING {
		t.Error("the test workflow is still running")
	}
}

// unchangedKey marks the context of a request that the test makes itself.
type unchangedKey struct{}

func (s *changedServer) intercept(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	send := func() error { return next(ctx, method, request, response, conn, options...) }
	name := path.Base(method)
	// On a server that has only the successors, the old calls stay unimplemented, so the change applies to the successors.
	isRemoved := os.Getenv("EMBEDDED_ONLY_SUCCESSORS") != "" &&
		slices.Contains([]string{"UpdateActivityOptions", "PauseActivity", "UnpauseActivity"}, name)
	if isRemoved || ctx.Value(unchangedKey{}) != nil || !s.isChanged(name, request) {
		return send()
	}
	s.mu.Lock()
	c := rpc{request: request, response: response, send: send, service: s.client.WorkflowService(), workflowID: s.workflowID}
	s.mu.Unlock()
	return s.change(context.WithValue(ctx, unchangedKey{}, true), c)
}

func (s *changedServer) isChanged(method string, request any) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isChanged := s.stepOf(method, request) == s.step
	s.wasChanged = s.wasChanged || isChanged
	return isChanged
}

// stepOf names the step of the check to which a request belongs. The caller holds s.mu.
func (s *changedServer) stepOf(method string, request any) string {
	switch r := request.(type) {
	case *workflowservice.StartWorkflowExecutionRequest:
		s.workflowID = r.GetWorkflowId()
	case *workflowservice.SignalWorkflowExecutionRequest:
		return "signal " + r.GetSignalName()
	case *workflowservice.PauseActivityRequest, *workflowservice.PauseActivityExecutionRequest:
		s.hasPaused = true
		return "short: pause"
	case *workflowservice.UnpauseActivityRequest, *workflowservice.UnpauseActivityExecutionRequest:
		return "short: unpause"
	case *workflowservice.RespondActivityTaskFailedRequest:
		if r.GetFailure().GetApplicationFailureInfo().GetNextRetryDelay().AsDuration() < time.Second {
			return "short: fail"
		}
		s.hasFailed = true
		return "long: fail"
	case *workflowservice.DescribeWorkflowExecutionRequest:
		if s.hasPaused {
			return "short: describe"
		} else if s.hasFailed {
			return "long: describe"
		}
	case update:
		return s.stepOfUpdate(r)
	}
	return method
}

func (s *changedServer) stepOfUpdate(r update) string {
	fields := r.GetUpdateMask().GetPaths()
	switch {
	case slices.Contains(fields, "retry_policy.maximum_attempts"):
		return activityOf(r) + ": add attempt"
	case slices.Contains(fields, "start_to_close_timeout"):
		return "short: extend"
	case s.hasFailed:
		return "long: wake"
	}
	return "long: read"
}

func activityOf(r update) (id string) {
	if old, ok := r.(*workflowservice.UpdateActivityOptionsRequest); ok {
		return old.GetId()
	}
	return r.(*workflowservice.UpdateActivityExecutionOptionsRequest).GetActivityId()
}
