//go:build integration

package e2e

import (
	"context"
	"sync"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// The server has started the task, and the response to the poll arrives a moment after the worker has begun to stop.
func TestStopLosesNoTaskThatIsOnItsWay(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		limit    int
		attempts interceptors.Mode
	}{
		"without a limit":                 {},
		"behind a queue limit":            {limit: 2},
		"the same, with Attempts set off": {limit: 2, attempts: interceptors.Off},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			queue := newID()
			plugin := newPlugin(t, redistest.Shared(t).URL(), func(o *worker.Options) {
				o.Pause.Attempts = test.attempts
				if test.limit > 0 {
					o.QueueLimits = map[string]worker.Limit{queue: {Concurrency: test.limit}}
				}
			})
			dispatched := make(chan struct{})
			o := client.Options{Plugins: []client.Plugin{plugin}}
			o.ConnectionOptions.DialOptions = []grpc.DialOption{delayTaskUntilStop(dispatched)}
			s, other := dialSetup(t, o), newPlainSetup(t)
			s.queue, other.queue = queue, queue
			first := s.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, succeed)
			other.serveWorkflows(t)

			options := attempts(1)
			options.StartToCloseTimeout = 20 * time.Second
			run := other.start(ctx, t, callActivities, calls{Options: options})
			<-dispatched
			first.Stop()
			other.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, succeed) // in case the task was requeued
			must(t, run.Get(ctx, nil))
		})
	}
}

func delayTaskUntilStop(dispatched chan<- struct{}) grpc.DialOption {
	stopping := make(chan struct{})
	onStop := sync.OnceFunc(func() { close(stopping) })
	return grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, in, out, conn, opts...)
			if is[*workflowservice.ShutdownWorkerRequest](in) {
				onStop()
			}
			if task, _ := out.(*workflowservice.PollActivityTaskQueueResponse); len(task.GetTaskToken()) > 0 {
				close(dispatched)
				<-stopping
				<-time.After(brief)
			}
			return err
		})
}
