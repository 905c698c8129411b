//go:build integration

package e2e

import (
	"fmt"
	"log/slog"
	"syscall"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// fanOut starts a step for each item, cancels them all, and starts a compensation for each.
type fanOut struct {
	Items       int
	Holds       int  // around it, nested
	OwnContexts bool // each step has a cancel function of its own
	Children    bool // the steps are child workflows
	Abandons    bool // their close policy is abandon
}

func (f fanOut) run(ctx workflow.Context) {
	ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
	if f.Abandons {
		ctx = workflow.WithChildOptions(ctx, workflow.ChildWorkflowOptions{ParentClosePolicy: enums.PARENT_CLOSE_POLICY_ABANDON})
	}
	reserving, cancel := workflow.WithCancel(ctx)
	for range f.Items {
		f.start(reserving, "reserve")
	}
	cancel()
	for range f.Items {
		f.start(ctx, "undo")
	}
}

func (f fanOut) start(ctx workflow.Context, name string) {
	if f.OwnContexts {
		ctx, _ = workflow.WithCancel(ctx)
	}
	if f.Children {
		workflow.ExecuteChildWorkflow(ctx, name)
	} else {
		workflow.ExecuteActivity(ctx, name)
	}
}

// fanOutTimer has a workflow that measures the processor time of a fanOut.
type fanOutTimer struct {
	took       chan time.Duration
	terminated chan struct{}
}

//workflowcheck:ignore
func (m fanOutTimer) measure(ctx workflow.Context, f fanOut) error {
	if f.Holds > 0 {
		f.Holds--
		name := fmt.Sprint(workflow.GetInfo(ctx).WorkflowExecution.ID, "/", f.Holds)
		return interceptors.RunLocked(ctx, name, func(ctx workflow.Context) error { return m.measure(ctx, f) })
	}
	var before, after syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &before)
	f.run(ctx)
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &after)
	m.took <- time.Duration(after.Utime.Nano() - before.Utime.Nano())
	<-m.terminated
	panic("the server does not need these commands")
}

// The SDK reports a deadlock if such code takes a second.
func BenchmarkFanOut(b *testing.B) {
	plugin, err := worker.NewPlugin(worker.Options{Redis: redisstate.Options{URL: redistest.Start(b).URL()}, Logger: slog.New(slog.DiscardHandler)})
	must(b, err)
	defer func() { must(b, plugin.Close(b.Context())) }()
	s := dialSetup(b, client.Options{Plugins: []client.Plugin{plugin}})
	timer := fanOutTimer{took: make(chan time.Duration), terminated: make(chan struct{})}
	defer s.startWorker(b, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(timer.measure) }).Stop()

	for _, row := range []struct {
		name string
		fanOut
	}{
		{"no_hold", fanOut{}},
		{"hold", fanOut{Holds: 1}},
		{"three_holds", fanOut{Holds: 3}},
		{"own_contexts", fanOut{Holds: 1, OwnContexts: true}},
		{"children_no_hold", fanOut{Children: true}},
		{"children", fanOut{Holds: 1, Children: true}},
		{"abandoned_children", fanOut{Holds: 1, Children: true, Abandons: true}},
	} {
		for _, row.Items = range []int{200, 2000} {
			b.Run(fmt.Sprint(row.name, "/", row.Items), func(b *testing.B) {
				var total time.Duration
				for b.Loop() {
					options := client.StartWorkflowOptions{TaskQueue: s.queue, WorkflowTaskTimeout: time.Minute}
					run, err := s.client.ExecuteWorkflow(b.Context(), options, timer.measure, row.fanOut)
					must(b, err)
					total += <-timer.took
					must(b, s.client.TerminateWorkflow(b.Context(), run.GetID(), "", "measured"))
					timer.terminated <- struct{}{}
				}
				b.ReportMetric(float64(total)/float64(b.N), "ns/op")
			})
		}
	}
}
