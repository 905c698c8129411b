package holdscript

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"
)

// Job describes one test activity. The first group of fields says what the activity does, in that order, and the other
// fields say how it is scheduled.
type Job struct {
	CancelsRun bool          `json:",omitempty"` // cancels the script's workflow
	IsPending  bool          `json:",omitempty"` // returns activity.ErrResultPending
	Blocks     bool          `json:",omitempty"` // blocks until the activity's context is done
	Takes      time.Duration `json:",omitempty"` // sleeps this long, ignoring any cancellation
	Fails      bool          `json:",omitempty"`
	Succeeds   bool          `json:",omitempty"` // succeeds even if the activity was canceled

	IsSilent       bool `json:",omitempty"` // sends no heartbeats
	Waits          bool `json:",omitempty"` // sets the option WaitForCancellation
	IsDisconnected bool `json:",omitempty"`
	IsAbandoned    bool `json:",omitempty"` // for a child workflow: its close policy is abandon
}

// Call is the input of the activity.
type Call struct {
	Job
	Lock, Holder string
	Patience     time.Duration
}

func (c Call) start(ctx workflow.Context) workflow.Future {
	options := workflow.ActivityOptions{
		StartToCloseTimeout: 10 * time.Minute, WaitForCancellation: c.Waits,
		RetryPolicy: &temporal.RetryPolicy{InitialInterval: 50 * time.Millisecond, BackoffCoefficient: 1},
	}
	if !c.IsSilent && !c.IsPending {
		options.HeartbeatTimeout = 30 * time.Second
	}
	return workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, options), "Work", c)
}

// HeartbeatEvery is the interval of a job's heartbeats. Set it as the worker's MaxHeartbeatThrottleInterval.
const HeartbeatEvery = 100 * time.Millisecond

// Worker provides the activity Work, which runs jobs.
type Worker struct {
	// Enter is called before a job runs, and the function that it returns is called after the job. Enter may be nil.
	Enter func(context.Context, Call) (leave func())
}

// Work runs a job.
func (w *Worker) Work(ctx context.Context, c Call) error {
	if w.Enter != nil {
		defer w.Enter(ctx, c)()
	}
	if c.CancelsRun {
		if err := activity.GetClient(ctx).CancelWorkflow(ctx, c.Holder, ""); err != nil {
			return err
		}
	}
	if c.IsPending {
		return activity.ErrResultPending
	}
	if c.Blocks {
		if err := c.block(ctx); err != nil {
			return err
		}
	}
	<-time.After(c.Takes)
	switch {
	case c.Fails:
		return temporal.NewNonRetryableApplicationError("the job fails", "Declined", nil)
	case c.Succeeds:
		return nil
	}
	return ctx.Err()
}

func (c Call) block(ctx context.Context) error {
	impatient := time.After(cmp.Or(c.Patience, time.Hour))
	stopping := activity.GetWorkerStopChannel(ctx)
	if c.CancelsRun {
		// Ignore a stop of the worker. The job is about to be canceled anyway, and Temporal could take a failure after
		// the cancellation as the activity's result.
		stopping = nil
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-impatient:
			return nil
		case <-stopping:
			return errors.New("the worker stops")
		case <-time.After(HeartbeatEvery):
			if !c.IsSilent {
				activity.RecordHeartbeat(ctx)
			}
		}
	}
}
