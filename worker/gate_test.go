package worker

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

// fakeTemporal replies to the client's requests without a network. It counts the polls for activities.
type fakeTemporal struct {
	client.PluginBase
	polls atomic.Int64
}

func (*fakeTemporal) Name() string { return "fake Temporal" }

func (f *fakeTemporal) ConfigureClient(_ context.Context, o client.PluginConfigureClientOptions) error {
	dial := &o.ClientOptions.ConnectionOptions.DialOptions
	*dial = append(*dial, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, _ string, request, _ any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
			if _, polls := request.(*workflowservice.PollActivityTaskQueueRequest); polls {
				f.polls.Add(1)
				<-ctx.Done()
			}
			return nil
		}))
	return nil
}

func TestWorkers_poll_a_gated_task_queue_only_while_Redis_answers(t *testing.T) {
	t.Parallel()
	redis, temporal := mini.Start(t), &fakeTemporal{}
	plugin := run(t, Options{Redis: redisstate.Options{URL: "redis://" + redis.Addr()}, GatedTaskQueues: []string{"gated"}})
	redis.Close()
	awaitAvailable(t, plugin.rt, false)
	c, err := client.NewLazyClient(client.Options{Logger: slog.New(slog.DiscardHandler), Plugins: []client.Plugin{plugin, temporal}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	start := func(queue string) {
		w := sdkworker.New(c, queue, sdkworker.Options{DisableWorkflowWorker: true, MaxConcurrentActivityTaskPollers: 2})
		w.RegisterActivityWithOptions(func() error { return nil }, activity.RegisterOptions{Name: "act"})
		if err := w.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(w.Stop)
	}
	start("gated")
	start("other")
	passed := func(polls int64, held float64) {
		t.Helper()
		await(t, func() bool {
			return temporal.polls.Load() == polls && testutil.ToFloat64(plugin.rt.pausedPolls) == held
		})
	}
	passed(2, 2)
	mini.Restart(t, redis)
	passed(4, 0)
}
