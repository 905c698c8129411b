//go:build integration

package e2e

import (
	"testing"

	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

func TestFinalEventComesFromAServerThatSendsRawHistory(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server, err := devserver.Start(ctx, map[string]string{"frontend.sendRawWorkflowHistory": "true"})
	must(t, err)
	t.Cleanup(server.Stop)
	s := newSetup(t, redistest.Shared(t).URL(), nil)
	s.client, err = client.Dial(client.Options{HostPort: server.Addr(), Logger: quiet, Plugins: []client.Plugin{s.plugin}})
	must(t, err)
	t.Cleanup(s.client.Close)
	s.startWorker(t, sdkworker.Options{}, registerTwoTasks)

	run := s.start(ctx, t, twoTasks, "")
	events := s.watch(ctx, t, run.GetID())()
	if end := events[len(events)-1]; end.Status != notifier.StatusSuccess {
		t.Errorf("the worker published the end %+v; want SUCCESS", end)
	}
	end, err := worker.NewStatusSource(s.client, nil).Run(ctx, run.GetID())
	if err != nil || !end.Final || end.Status != notifier.StatusSuccess {
		t.Errorf("the status source reports %+v, %v; want the final SUCCESS", end, err)
	}
}
