//go:build unix

package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/bench/internal/harness"
)

// holdRows compare RunLocked with a semaphore workflow, as users build it from signals.
func holdRows() []harness.Row {
	return []harness.Row{
		{
			Key: "hold_handover", Target: harness.AtMost(1.25),
			How: "from the return of one RunLocked function to the first activity of the next; a semaphore workflow with signals",
			Run: func(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
				handovers, _, err := compareHolds(ctx, env)
				return handovers, err
			},
		},
		{
			Key: "hold_events",
			How: "events that one RunLocked adds to history; the same, in the workflow and in the semaphore",
			Run: func(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
				_, events, err := compareHolds(ctx, env)
				return events, err
			},
		},
	}
}

// plainEvents is the number of history events that the workflow contend would have if it took no lock.
const plainEvents = 11

// compareHolds runs workflows that compete for one lock, alternately with RunLocked and with the semaphore workflow. It
// compares the time to hand the lock over, and the events that locking adds to history. The first round is the warm-up.
func compareHolds(ctx context.Context, env *harness.Env) (handovers, events harness.Outcome, _ error) {
	stage, err := newStage(ctx, env)
	if err != nil {
		return handovers, events, err
	}
	ours, theirs := new(contest), new(contest)
	if ours.side, err = stage.start(env, setup{queue: "ours", plugin: stage.plugin, slots: workerSlots, register: ours.register}); err != nil {
		return handovers, events, err
	}
	if theirs.side, err = stage.start(env, setup{queue: "theirs", slots: workerSlots, register: theirs.register}); err != nil {
		return handovers, events, err
	}

	var rounds []harness.Round
	var added []harness.Pair
	for round := range env.Rounds() + 1 {
		order := []*contest{ours, theirs}
		if round%2 == 1 {
			slices.Reverse(order)
		}
		for _, c := range order {
			if err := c.run(ctx, fmt.Sprint("lock-", round), env.Size(30, 3)); err != nil {
				return handovers, events, err
			}
		}
		rounds = append(rounds, harness.Round{Ours: ours.handovers, Theirs: theirs.handovers})
		added = append(added, harness.Pair{Ours: ours.addedEvents, Theirs: theirs.addedEvents})
	}
	return harness.Latency(rounds[1:]), harness.Ratio(harness.Count, added[1:]), nil
}

// contest is one side of the comparison: a set of workflows, the contenders, that compete for one lock.
type contest struct {
	side        side
	addedEvents float64 // the mean number of history events that locking adds per contender

	mu         sync.Mutex
	lineFormed chan struct{} // closed once the contenders have had time to queue; the first holder waits for that
	returnedAt time.Time     // when the last holder's function returned
	handovers  []time.Duration
}

func (c *contest) register(r sdkworker.Registry) {
	r.RegisterWorkflowWithOptions(c.contend, workflow.RegisterOptions{Name: "contend"})
	r.RegisterWorkflow(semaphore)
	r.RegisterActivityWithOptions(c.firstStep, activity.RegisterOptions{Name: "step"})
}

// run measures the handovers among n contenders.
func (c *contest) run(ctx context.Context, lock string, n int) error {
	c.mu.Lock()
	c.lineFormed, c.returnedAt, c.handovers = make(chan struct{}), time.Time{}, nil
	c.mu.Unlock()
	var runs []client.WorkflowRun
	if c.side.plugin == nil {
		run, err := c.side.start(ctx, lock, semaphore, n)
		if err != nil {
			return err
		}
		runs = append(runs, run)
	}
	for i := range n {
		run, err := c.side.start(ctx, fmt.Sprint(lock, "-", i), "contend", c.side.workflowID(lock))
		if err != nil {
			return err
		}
		runs = append(runs, run)
	}
	time.AfterFunc(time.Second, func() { close(c.lineFormed) })

	var events int64
	for _, run := range runs {
		if err := run.Get(ctx, nil); err != nil {
			return err
		}
	}
	for _, run := range runs {
		described, err := c.side.client.DescribeWorkflowExecution(ctx, run.GetID(), "")
		if err != nil {
			return err
		}
		events += described.GetWorkflowExecutionInfo().GetHistoryLength()
	}
	c.addedEvents = float64(events)/float64(n) - plainEvents
	return c.side.flush(ctx)
}

// contend runs one activity under the lock.
func (c *contest) contend(ctx workflow.Context, lock string) error {
	locked := func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
		err := workflow.ExecuteActivity(ctx, "step").Get(ctx, nil)
		c.noteReturn(ctx)
		return err
	}
	if c.side.plugin != nil {
		return temporalredis.RunLocked(ctx, lock, locked)
	}

	if err := workflow.SignalExternalWorkflow(ctx, lock, "", "acquire", workflow.GetInfo(ctx).WorkflowExecution.ID).Get(ctx, nil); err != nil {
		return err
	}
	workflow.GetSignalChannel(ctx, "granted").Receive(ctx, nil)
	if err := locked(ctx); err != nil {
		return err
	}
	return workflow.SignalExternalWorkflow(ctx, lock, "", "release", nil).Get(ctx, nil)
}

// semaphore grants its lock n times, in the order of the requests. It has no timeout for holders that never release,
// because that would cost it a timer for each grant.
func semaphore(ctx workflow.Context, n int) error {
	for range n {
		var contender string
		workflow.GetSignalChannel(ctx, "acquire").Receive(ctx, &contender)
		if err := workflow.SignalExternalWorkflow(ctx, contender, "", "granted", nil).Get(ctx, nil); err != nil {
			return err
		}
		workflow.GetSignalChannel(ctx, "release").Receive(ctx, nil)
	}
	return nil
}

//workflowcheck:ignore
func (c *contest) noteReturn(ctx workflow.Context) {
	if workflow.IsReplaying(ctx) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.returnedAt = time.Now()
}

func (c *contest) firstStep(context.Context) error {
	c.mu.Lock()
	if !c.returnedAt.IsZero() {
		c.handovers = append(c.handovers, time.Since(c.returnedAt))
	}
	lineFormed := c.lineFormed
	c.mu.Unlock()
	<-lineFormed
	return nil
}
