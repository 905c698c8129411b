package main

import (
	"context"
	"slices"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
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
	sorted := slices.Sorted(slices.Values(s.steps))
	return sorted[len(sorted)/2].Round(time.Millisecond)
}

func (s speed) fast() bool { return s.median() <= slowStep+requestsPerStep*s.request }

// waitsForQueues reports whether the steps take multiples of queuePace: two thirds of them roughly, and their median
// closely. On a machine that is only busy, steps take any time.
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
	nearest := max(took.Round(queuePace), queuePace)
	return (took - nearest).Abs()
}

// checkSpeed measures how long a step of a workflow takes.
func (d *doctorCommand) checkSpeed(ctx context.Context, c client.Client) error {
	measured, err := d.measureSpeed(ctx, c)
	if err != nil {
		return err
	}
	d.addSpeed(measured)
	return nil
}

func (d *doctorCommand) addSpeed(s speed) {
	switch {
	case s.fast():
		d.add(statusOK, "temporal", "speed", "a step of a workflow takes %s, a request %s", s.median(), s.request.Round(100*time.Microsecond))
	case s.waitsForQueues():
		d.add(statusWarn, "temporal", "speed", "a step of a workflow takes %s, mostly waiting in the server's queues; "+
			"set history.transferProcessorMaxPollRPS to 2000 in its dynamic configuration", s.median())
	default:
		d.add(statusWarn, "temporal", "speed", "a step of a workflow takes %s, and the times vary: this machine, the server or its database is busy; "+
			"measure again when they are quiet", s.median())
	}
}

// measureSpeed measures one request, and the second half of the steps of a workflow.
func (d *doctorCommand) measureSpeed(ctx context.Context, c client.Client) (speed, error) {
	asked := time.Now()
	if _, err := c.WorkflowService().GetSystemInfo(ctx, &workflowservice.GetSystemInfoRequest{}); err != nil {
		return speed{}, err
	}
	measured := speed{request: time.Since(asked)}

	began, err := d.runSteps(ctx, c) // last, since the stop of its worker may use up ctx
	if err != nil {
		return speed{}, err
	}
	for i := len(began) / 2; i < len(began); i++ {
		measured.steps = append(measured.steps, began[i].Sub(began[i-1]))
	}
	return measured, nil
}

// runSteps runs a workflow of empty activities on a task queue of its own, and returns when each of them began.
func (d *doctorCommand) runSteps(ctx context.Context, c client.Client) ([]time.Time, error) {
	var began []time.Time
	step := func() (last bool, err error) { //nolint:unparam // Temporal wants an error
		began = append(began, time.Now())
		return len(began) > mostSteps || time.Since(began[0]) > d.timeout/2, nil
	}
	steps := func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: d.timeout})
		last := false
		for !last {
			if err := workflow.ExecuteActivity(ctx, step).Get(ctx, &last); err != nil {
				return err
			}
		}
		return nil
	}

	if err := runWorkflow(ctx, c, d.timeout, steps, step, nil); err != nil {
		return nil, err
	}
	return began, nil
}
