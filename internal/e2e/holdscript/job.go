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

// Job is what an activity does, in the order of the fields, and how it is scheduled.
type Job struct {
	CancelsRun bool          `json:",omitempty"` // cancels the script's workflow
	IsPending  bool          `json:",omitempty"` // returns activity.ErrResultPending
	Blocks     bool          `json:",omitempty"` // until its context is done
	Takes      time.Duration `json:",omitempty"` // whatever happens meanwhile
	Fails      bool          `json:",omitempty"`
	Succeeds   bool          `json:",omitempty"` // although it was canceled

	IsSilent       bool `json:",omitempty"` // sends no heartbeats
	Waits          bool `json:",omitempty"` // WaitForCancellation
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

// Worker has the activity.
type Worker struct {
	// Enter is called before the code of a job, and its result afterwards. It may be nil.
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
	if c.CancelsRun { // it ends soon, and a failure after the cancellation could be its result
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
