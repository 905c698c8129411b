package doctor

import (
	"context"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/temporalapi/openworkflows"
)

// checkListing sends the requests with which the plugin finds the open workflows and schedules whose data it keeps.
func checkListing(ctx context.Context, d *doctorCommand, service workflowservice.WorkflowServiceClient) {
	namespace := d.TemporalNamespace
	fail := func(request, whose string, err error) {
		d.add(statusFail, "temporal", "listing", "%s failed: %v; if it fails for workers too, %s; "+
			"allow the workers that request, and check --temporal-namespace (docs/configs.md#when-configs-expire)", request, err, whose)
	}
	const ofWorkflows, ofSchedules = "waiting workflows lose their configs, sessions and events", "the configs of schedules expire"

	open := &workflowservice.ListWorkflowExecutionsRequest{Namespace: namespace, PageSize: 1, Query: openworkflows.RunningQuery}
	if _, err := service.ListWorkflowExecutions(ctx, open); err != nil {
		fail("ListWorkflowExecutions", ofWorkflows, err)
		return
	}
	if _, err := service.ListSchedules(ctx, &workflowservice.ListSchedulesRequest{Namespace: namespace, MaximumPageSize: 1}); err != nil {
		fail("ListSchedules", ofSchedules, err)
		return
	}
	// No schedule has this id, so a server that allows the request responds "not found".
	_, err := service.DescribeSchedule(ctx, &workflowservice.DescribeScheduleRequest{Namespace: namespace, ScheduleId: doctorName})
	if err != nil && serviceerror.ToStatus(err).Code() != codes.NotFound {
		fail("DescribeSchedule", ofSchedules, err)
		return
	}
	d.add(statusOK, "temporal", "listing", "workers may list workflows and schedules, so the data of waiting workflows does not expire")
}
