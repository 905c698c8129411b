//go:build integration

package e2e

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

func activityStep(j script.Job) script.Step { return script.Step{Op: script.Activity, Job: j} }

func childStep(j script.Job) script.Step { return script.Step{Op: script.Child, Job: j} }

func timerStep(d time.Duration) script.Step {
	return script.Step{Op: script.Timer, Job: script.Job{Takes: d}}
}

func group(op script.Op, steps ...script.Step) script.Step { return script.Step{Op: op, Steps: steps} }

// lingers is how long a job keeps working after its cancellation: long enough for a next holder to start.
const lingers = 300 * time.Millisecond

// lingering is a job that works until shortly after its cancellation.
var lingering = script.Job{Blocks: true, Takes: lingers}

// holdRows are the patterns in which a hold of version 0.6.0 changed what a workflow does. Their histories are recorded.
var holdRows = map[string][]script.Step{
	"canceled-last-activity-succeeds": {activityStep(script.Job{CancelsRun: true, Blocks: true, Takes: lingers, Succeeds: true})},
	"canceled-last-activity-fails":    {activityStep(script.Job{CancelsRun: true, Blocks: true, Takes: lingers, Fails: true})},
	"parallel-activity-fails":         {group(script.All, activityStep(script.Job{Takes: lingers, Fails: true}), activityStep(lingering))},
	"timer-wins":                      {group(script.Race, activityStep(lingering), timerStep(lingers)), {Op: script.Fail}},
	"continues-as-new":                {activityStep(script.Job{}), {Op: script.Continue}},
	"canceled-without-heartbeats":     {activityStep(script.Job{CancelsRun: true, IsSilent: true, Takes: time.Second, Succeeds: true})},
	"canceled-with-two-children": {
		group(script.All, childStep(script.Job{Blocks: true}), childStep(script.Job{CancelsRun: true, Blocks: true, Takes: 2 * lingers})),
	},
}

// jobMonitor fails a test if the code of two holders of a lock overlaps.
type jobMonitor struct {
	t       *testing.T
	onStart func(script.Call) // may be nil
	mu      sync.Mutex
	running []*script.Call
	endedAt sync.Map // when the last job of a workflow has ended, by its id
}

func (m *jobMonitor) enter(_ context.Context, c script.Call) (leave func()) {
	if m.onStart != nil {
		defer m.onStart(c)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, other := range m.running {
		if c.Lock != "" && other.Lock == c.Lock && other.Holder != c.Holder && !other.IsAbandoned {
			m.t.Errorf("%s starts a job while %s still runs %+v", c.Holder, other.Holder, other.Job)
		}
	}
	m.running = append(m.running, &c)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.running = slices.DeleteFunc(m.running, func(other *script.Call) bool { return other == &c })
		m.endedAt.Store(c.Holder, time.Now())
	}
}

// wantNoJobAfterRelease fails the test if a job of a closed workflow has outlived its hold, whether or not the next
// holder was quick enough to meet it.
func (m *jobMonitor) wantNoJobAfterRelease(run client.WorkflowRun, h *history.History) {
	m.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	scheduled := eventsOfType(h.GetEvents(), enums.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED)
	released := scheduled[len(scheduled)-1].GetEventTime().AsTime()
	if last := h.GetEvents()[len(h.GetEvents())-1]; last.GetEventType() == enums.EVENT_TYPE_WORKFLOW_EXECUTION_CONTINUED_AS_NEW {
		released = last.GetEventTime().AsTime() // the worker releases after the close
	}
	stored, _ := m.endedAt.Load(run.GetID())
	ended, _ := stored.(time.Time)
	if ended.After(released) || slices.ContainsFunc(m.running, func(c *script.Call) bool { return c.Holder == run.GetID() }) {
		m.t.Errorf("seed %d: a job of %s has outlived the release", seed.Get(), run.GetID())
	}
}

func (s *setup) serveScripts(t *testing.T, o sdkworker.Options, m *jobMonitor) sdkworker.Worker {
	t.Helper()
	o.MaxHeartbeatThrottleInterval = script.HeartbeatEvery
	o.Interceptors = script.Interceptors
	return s.startWorker(t, o, func(r sdkworker.Registry) { script.Register(r, &script.Worker{Enter: m.enter}) })
}

var (
	quickStep = activityStep(script.Job{})
	failStep  = script.Step{Op: script.Fail}
)

// callbackStep wakes the script from a callback that then blocks in a step.
func callbackStep(blocks script.Step) script.Step {
	return script.Step{Op: script.Callback, Job: script.Job{Takes: time.Millisecond}, Steps: []script.Step{blocks}}
}
