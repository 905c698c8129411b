package doctor

import (
	"context"
	"fmt"
	"path"
	"strings"
	"testing"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
)

// denying is a connection to a server without workflows and schedules that denies one kind of request.
type denying struct {
	grpc.ClientConnInterface
	request string
}

func (d denying) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	switch path.Base(method) {
	case d.request:
		return serviceerror.NewPermissionDenied("Request unauthorized.", "")
	case "DescribeSchedule":
		return serviceerror.NewNotFound("schedule not found")
	}
	return nil
}

func TestDoctor_names_the_request_of_the_sweeps_that_Temporal_denies(t *testing.T) {
	t.Parallel()
	for _, request := range []string{"", "ListWorkflowExecutions", "ListSchedules", "DescribeSchedule"} {
		d := new(doctorCommand)
		checkListing(t.Context(), d, workflowservice.NewWorkflowServiceClient(denying{request: request}))
		if len(d.findings) != 1 || (d.findings[0].Status == statusOK) != (request == "") || !strings.Contains(fmt.Sprint(d.findings), request) {
			t.Errorf("with %q denied: got %v", request, d.findings)
		}
	}
}
