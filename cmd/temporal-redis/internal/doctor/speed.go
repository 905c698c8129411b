package doctor

import (
	"context"
	"slices"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/workflow"
)

const (
	// maxSteps is the number of steps, each one activity, in the test workflow. Only the second half is measured, because
	// a server with default settings runs about 20 steps without delay before it throttles its queues.
	maxSteps = 60
	// slowStep is the time, besides its requests, above which a step counts as slow. It is longer than a step takes
	// without throttling, and shorter than queuePace.
	slowStep = 30 * time.Millisecond
	// requestsPerStep is how many requests a worker sends sequentially for a step.
	requestsPerStep = 3
	// queuePace is the interval at which a server with default settings polls for new tasks. No API reports that setting.
	queuePace = 50 * time.Millisecond
	// paceTolerance is how much a throttled step may differ from a multiple of queuePace.
	paceTolerance = 8 * time.Millisecond
)

// speed holds the measured durations of the test workflow's steps, and of a single request to Temporal.
type speed struct {
	steps   []time.Duration // the times from the start of one activity to the start of the next
	request time.Duration
}

func (s speed) median() time.Duration {
	sorted := slices.Sorted(slices.Values(s.steps))
	return sorted[len(sorted)/2].Round(time.Millisecond)
}

func (s speed) fast() bool { return s.median() <= slowStep+requestsPerStep*s.request }

// waitsForQueues reports whether the server's queue throttling explains the step times. Throttled steps take multiples
// of queuePace, while steps on a machine that is merely busy are irregular. Two thirds of the steps must be within
// paceTolerance of such a multiple, and the median within a quarter of paceTolerance.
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

// checkSpeed measures how long a workflow step takes.
func checkSpeed(ctx context.Context, d *doctorCommand, c client.Client) error {
	measured, err := measureSpeed(ctx, d, c)
	if err != nil {
		return err
	}
	addSpeed(d, measured)
	return nil
}

func addSpeed(d *doctorCommand, s speed) {
	switch {
	case s.fast():
		d.add(statusOK, "temporal", "speed", "a workflow step takes %s, a request %s", s.median(), s.request.Round(100*time.Microsecond))
	case s.waitsForQueues():
		d.add(statusWarn, "temporal", "speed", "a workflow step takes %s, mostly waiting in the server's queues; "+
			"set history.transferProcessorMaxPollRPS to 2000 in its dynamic configuration", s.median())
	default:
		d.add(statusWarn, "temporal", "speed", "a step of a workflow takes %s, and the times vary: this machine, the server or its database is busy; "+
			"measure again under less load", s.median())
	}
}

// measureSpeed measures one request, and the second half of the steps of a workflow.
func measureSpeed(ctx context.Context, d *doctorCommand, c client.Client) (speed, error) {
	sent := time.Now()
	if _, err := c.WorkflowService().GetSystemInfo(ctx, &workflowservice.GetSystemInfoRequest{}); err != nil {
		return speed{}, err
	}
	measured := speed{request: time.Since(sent)}

	starts, err := runSteps(ctx, d, c) // comes last, because ctx may expire while runSteps stops its worker
	if err != nil {
		return speed{}, err
	}
	for i := len(starts) / 2; i < len(starts); i++ {
		measured.steps = append(measured.steps, starts[i].Sub(starts[i-1]))
	}
	return measured, nil
}

// runSteps runs a workflow of empty activities on a task queue of its own, and returns when each of them started.
func runSteps(ctx context.Context, d *doctorCommand, c client.Client) ([]time.Time, error) {
	var starts []time.Time
	step := func() (last bool, err error) {
		starts = append(starts, time.Now())
		return len(starts) > maxSteps || time.Since(starts[0]) > d.Timeout/2, nil
	}
	steps := func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: d.Timeout})
		last := false
		for !last {
			if err := workflow.ExecuteActivity(ctx, step).Get(ctx, &last); err != nil {
				return err
			}
		}
		return nil
	}

	if err := runWorkflow(ctx, c, d.Timeout, steps, step, nil); err != nil {
		return nil, err
	}
	return starts, nil
}
