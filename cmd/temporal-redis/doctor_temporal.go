package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
)

// checkTemporal checks the Temporal server.
func checkTemporal(ctx context.Context, d *doctorCommand, options client.Options) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	c, err := newTemporalClient(ctx, options)
	if err != nil {
		d.add(statusFail, "temporal", "server", "%v", err)
		return
	}
	address := cmp.Or(options.HostPort, client.DefaultHostPort)
	bounded, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	info, err := c.WorkflowService().GetSystemInfo(bounded, &workflowservice.GetSystemInfoRequest{})
	if err != nil {
		d.add(statusFail, "temporal", "server", "%s does not respond: %v; use the address of the frontend (usually port 7233), "+
			"and check that firewalls allow connections from this machine; for TLS and API keys, use --temporal env or --temporal-profile",
			address, err)
		return
	}

	d.add(statusOK, "temporal", "server", "Temporal %s at %s", info.GetServerVersion(), address)
	checkAttempts(bounded, d, c, info.GetServerVersion())
	if d.queue != "" {
		if err := checkWorkers(bounded, d, c); err != nil {
			d.add(statusFail, "temporal", "workers", "%v", err)
		}
	}
	if !d.speed {
		return
	}
	if err := checkSpeed(bounded, d, c); err != nil {
		d.add(statusFail, "temporal", "speed", "the test workflow did not complete: %v; on a slow server, raise --timeout", err)
		return
	}
	checkExtension(ctx, d, c)
}

// runWorkflow runs a workflow and its activity on a worker and a task queue of their own. result may be nil.
func runWorkflow(ctx context.Context, c client.Client, timeout time.Duration, workflowFunc, activityFunc, result any) error {
	name := fmt.Sprint(doctorName, "-", time.Now().UnixNano())
	w := sdkworker.New(c, name, sdkworker.Options{})
	w.RegisterActivity(activityFunc)
	w.RegisterWorkflowWithOptions(workflowFunc, workflow.RegisterOptions{Name: doctorName})
	if err := w.Start(); err != nil {
		return err
	}
	defer w.Stop()

	run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: name, TaskQueue: name, WorkflowExecutionTimeout: timeout}, doctorName)
	if err != nil {
		return err
	}
	return run.Get(ctx, result)
}
