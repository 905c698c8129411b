package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
)

const (
	// mostSteps is the length of the workflow. Only its second half counts: a server as installed
	// runs about 20 steps at once before its queues wait.
	mostSteps = 60
	// slowStep is more than a server needs whose queues do not wait, and less than queuePace.
	slowStep = 30 * time.Millisecond
	// requestsPerStep is how many requests a worker sends one after the other for a step.
	requestsPerStep = 3
	// queuePace is how often a server as installed looks for new steps. No request tells that setting.
	queuePace = 50 * time.Millisecond
	// paceTolerance is by how much a step that waited for the queue differs from a multiple of queuePace.
	paceTolerance = 8 * time.Millisecond
)

// speed is one measurement.
type speed struct {
	steps   []time.Duration // from one activity to the next
	request time.Duration
}

func (s speed) median() time.Duration {
	return slices.Sorted(slices.Values(s.steps))[len(s.steps)/2].Round(time.Millisecond)
}

func (s speed) fast() bool { return s.median() <= slowStep+requestsPerStep*s.request }

// waitsForQueues reports whether two thirds of the steps, and their median closely, keep the pace of the server's
// queues. On a machine that is only busy, they take any time.
func (s speed) waitsForQueues() bool {
	paced := 0
	for _, took := range s.steps {
		if offPace(took) <= paceTolerance {
			paced++
		}
	}
	return paced*3 >= len(s.steps)*2 && offPace(s.median()) <= paceTolerance/4
}

// offPace returns how far a time is from the nearest multiple of queuePace.
func offPace(took time.Duration) time.Duration {
	return (took - max(took.Round(queuePace), queuePace)).Abs()
}

// checkSpeed measures how long a step of a workflow takes.
func (e *doctorRun) checkSpeed(ctx context.Context, c client.Client) error {
	measured, err := e.measureSpeed(ctx, c)
	if err != nil {
		return err
	}
	e.addSpeed(measured)
	return nil
}

func (e *doctorRun) addSpeed(s speed) {
	switch {
	case s.fast():
		e.add(statusOK, "temporal", "speed", "a step of a workflow takes %s, a request %s", s.median(), s.request.Round(100*time.Microsecond))
	case s.waitsForQueues():
		e.add(statusWarn, "temporal", "speed", "a step of a workflow takes %s, mostly waiting in the server's queues; "+
			"set history.transferProcessorMaxPollRPS to 2000 in its dynamic configuration", s.median())
	default:
		e.add(statusWarn, "temporal", "speed", "a step of a workflow takes %s, and the times vary: this machine, the server or its database is busy; "+
			"measure again when they are quiet", s.median())
	}
}

// measureSpeed runs a workflow on a task queue of its own.
func (e *doctorRun) measureSpeed(ctx context.Context, c client.Client) (speed, error) {
	const workflowType = "temporal-redis-doctor"
	var began []time.Time
	step := func() (last bool, err error) { //nolint:unparam // Temporal wants an error
		began = append(began, time.Now())
		return len(began) > mostSteps || time.Since(began[0]) > e.timeout/2, nil
	}
	steps := func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: e.timeout})
		last := false
		for !last {
			if err := workflow.ExecuteActivity(ctx, step).Get(ctx, &last); err != nil {
				return err
			}
		}
		return nil
	}
	name := fmt.Sprint(workflowType, "-", time.Now().UnixNano())
	w := sdkworker.New(c, name, sdkworker.Options{})
	w.RegisterActivity(step)
	w.RegisterWorkflowWithOptions(steps, workflow.RegisterOptions{Name: workflowType})
	if err := w.Start(); err != nil {
		return speed{}, err
	}
	defer w.Stop()
	run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: name, TaskQueue: name, WorkflowExecutionTimeout: e.timeout}, workflowType)
	if err != nil {
		return speed{}, err
	}
	if err := run.Get(ctx, nil); err != nil {
		return speed{}, err
	}

	asked := time.Now()
	if _, err := c.WorkflowService().GetSystemInfo(ctx, &workflowservice.GetSystemInfoRequest{}); err != nil {
		return speed{}, err
	}
	measured := speed{request: time.Since(asked)}
	for i := len(began) / 2; i < len(began); i++ {
		measured.steps = append(measured.steps, began[i].Sub(began[i-1]))
	}
	return measured, nil
}
