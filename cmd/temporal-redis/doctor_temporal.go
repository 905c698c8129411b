package main

import (
	"context"
	"errors"

	"go.temporal.io/api/activity/v1"
	"go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
)

// checkTemporal checks the Temporal server.
func (d *doctorCommand) checkTemporal(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	c, err := dialTemporal(ctx, d.temporalAddress, d.temporalNamespace)
	if err != nil {
		d.add(statusFail, "temporal", "server", "%v", err)
		return
	}
	info, err := c.WorkflowService().GetSystemInfo(ctx, &workflowservice.GetSystemInfoRequest{})
	if err != nil {
		d.add(statusFail, "temporal", "server", "%s does not answer: %v; name its frontend, on port 7233, "+
			"and see that firewalls let this machine through; doctor connects without TLS", d.temporalAddress, err)
		return
	}

	d.add(statusOK, "temporal", "server", "Temporal %s at %s", info.GetServerVersion(), d.temporalAddress)
	d.checkAttempts(ctx, c, info.GetServerVersion())
	if d.queue != "" {
		if err := d.checkWorkers(ctx, c); err != nil {
			d.add(statusFail, "temporal", "workers", "%v", err)
		}
	}
	if d.speed {
		if err := d.checkSpeed(ctx, c); err != nil {
			d.add(statusFail, "temporal", "speed", "the workflow that measures it did not end: %v; on a slow server, raise --timeout", err)
		}
	}
}

// checkAttempts checks whether the server lets workers change the options of an activity. They need that so that
// waits for Redis and for locks use none of its time and attempts. The request names an activity that does not exist,
// so a server that allows it answers "not found".
func (d *doctorCommand) checkAttempts(ctx context.Context, c client.Client, version string) {
	_, err := c.WorkflowService().UpdateActivityOptions(ctx, &workflowservice.UpdateActivityOptionsRequest{
		Namespace:       d.temporalNamespace,
		Execution:       &common.WorkflowExecution{WorkflowId: "temporal-redis-doctor"},
		Activity:        &workflowservice.UpdateActivityOptionsRequest_Id{Id: "1"},
		ActivityOptions: &activity.ActivityOptions{RetryPolicy: &common.RetryPolicy{MaximumAttempts: 1}},
		UpdateMask:      &fieldmaskpb.FieldMask{Paths: []string{"retry_policy.maximum_attempts"}},
	})
	const effect = "waits for Redis and locks count as an activity's own time"
	_, off := errors.AsType[*serviceerror.Unimplemented](err)
	_, denied := errors.AsType[*serviceerror.PermissionDenied](err)
	switch {
	case off:
		d.add(statusWarn, "temporal", "attempts", "on Temporal %s, %s; use 1.28.1 or newer, "+
			"or set frontend.activityAPIsEnabled in the dynamic configuration of 1.28.0", version, effect)
	case denied:
		d.add(statusWarn, "temporal", "attempts", "the server refuses UpdateActivityOptions, so %s; "+
			"allow the workers UpdateActivityOptions, PauseActivity and UnpauseActivity", effect)
	default:
		d.add(statusOK, "temporal", "attempts", "an outage of Redis uses up no attempts")
	}
}
