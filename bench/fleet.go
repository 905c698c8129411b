//go:build unix

package main

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/worker"
)

const (
	fleetSize     = 3           // the number of workers that share a queue limit
	workflowQueue = "workflows" // the task queue of the workflows that call those workers
	callActivity  = "call"      // the only activity of those workers
)

// fleets is a Temporal server with workers that run only activities, and one worker for the workflows.
type fleets struct {
	env     *harness.Env
	addr    string
	client  client.Client
	workers []sdkworker.Worker
}

// newFleets starts the server with these settings, and the worker of the workflows.
func newFleets(ctx context.Context, env *harness.Env, settings map[string]string, workflow any) (*fleets, error) {
	server, err := devserver.Start(ctx, settings)
	if err != nil {
		return nil, err
	}
	env.OnClose(server.Stop)
	f := &fleets{env: env, addr: server.Addr()}
	if f.client, err = f.dial(nil, nil); err != nil {
		return nil, err
	}
	w := sdkworker.New(f.client, workflowQueue, sdkworker.Options{
		MaxConcurrentWorkflowTaskPollers: worker.DefaultWorkflowPollers,
		DeadlockDetectionTimeout:         10 * time.Second, // the machine may be busy
	})
	w.RegisterWorkflow(workflow)
	if err := w.Start(); err != nil {
		return nil, err
	}
	env.OnClose(w.Stop)
	return f, nil
}

// startLimited starts the workers of a queue limit. Each has its own plugin and connections, as a process would.
func (f *fleets) startLimited(ctx context.Context, queue string, options worker.Options, code any, dial ...grpc.DialOption) error {
	for range fleetSize {
		plugin, err := pluginWith(ctx, f.env, options)
		if err != nil {
			return err
		}
		c, err := f.dial([]client.Plugin{plugin}, dial)
		if err != nil {
			return err
		}
		if err := f.startWorker(c, queue, sdkworker.Options{}, code); err != nil {
			return err
		}
	}
	return nil
}

// startPlain starts one worker without the plugin.
func (f *fleets) startPlain(queue string, slots int, code any, dial ...grpc.DialOption) error {
	c, err := f.dial(nil, dial)
	if err != nil {
		return err
	}
	options := sdkworker.Options{MaxConcurrentActivityExecutionSize: slots, MaxConcurrentActivityTaskPollers: worker.DefaultActivityPollers}
	return f.startWorker(c, queue, options, code)
}

func (f *fleets) startWorker(c client.Client, queue string, options sdkworker.Options, code any) error {
	options.DisableWorkflowWorker = true
	w := sdkworker.New(c, queue, options)
	w.RegisterActivityWithOptions(code, activity.RegisterOptions{Name: callActivity})
	if err := w.Start(); err != nil {
		return err
	}
	f.workers = append(f.workers, w)
	return nil
}

// stopWorkers stops the workers of the activities concurrently, because each may take seconds.
func (f *fleets) stopWorkers() {
	var all sync.WaitGroup
	for _, w := range f.workers {
		all.Go(w.Stop)
	}
	all.Wait()
}

func (f *fleets) dial(plugins []client.Plugin, dial []grpc.DialOption) (client.Client, error) {
	connection := devserver.Connection()
	connection.DialOptions = dial
	quiet := log.NewStructuredLogger(slog.New(slog.DiscardHandler))
	c, err := client.Dial(client.Options{HostPort: f.addr, Logger: quiet, ConnectionOptions: connection, Plugins: plugins})
	if err != nil {
		return nil, err
	}
	f.env.OnClose(c.Close)
	return c, nil
}

func (f *fleets) startWorkflow(ctx context.Context, workflow any, args ...any) (client.WorkflowRun, error) {
	return f.client.ExecuteWorkflow(ctx, client.StartWorkflowOptions{TaskQueue: workflowQueue}, workflow, args...)
}

// once runs a measurement only once, and keeps the result for several rows of the table.
type once[T any] struct {
	measure func(context.Context, *harness.Env) (T, error)
	done    bool
	result  T
	err     error
}

// row returns a function for harness.Row.Run. The function takes the measurement unless another row already has, and
// calls figure to extract this row's outcome from the shared result.
func (o *once[T]) row(figure func(T) harness.Outcome) func(context.Context, *harness.Env) (harness.Outcome, error) {
	return func(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
		if !o.done {
			o.result, o.err = o.measure(ctx, env)
			o.done = true
		}
		if o.err != nil {
			return harness.Outcome{}, o.err
		}
		return figure(o.result), nil
	}
}

// sleep waits for d, unless ctx ends first.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
