//go:build integration

package main

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
)

func TestCommands_tell_a_pause_from_dead_workers_and_point_out_a_poller_without_the_limit(t *testing.T) {
	t.Parallel()
	f, g := newFleet(t), &gate{finish: make(chan struct{})}
	f.queueLimit, f.code = 1, g.run
	stop := f.startWorker()
	workflowID := f.start(batch{Size: 30})
	f.until("an activity runs", func() bool { return g.running.Load() == 1 })
	f.untilWorkersUse(1, 1)
	f.as("oncall", "limits pause NAME")

	watching, stopWatching := context.WithCancel(t.Context())
	out, ended := &lines{all: make(chan string, 1000)}, make(chan struct{})
	go func() {
		defer close(ended)
		run(watching, []string{"watch", workflowID}, cli.Streams{Out: out, Err: io.Discard}, clitest.LookupIn(f.env("viewer")))
	}()
	defer func() { <-ended }()
	defer stopWatching()
	out.skipTo(t, "tasks waiting for limit "+f.name+" (paused by ")
	_, findings, _ := runCLI(t, f.env("worker"), "doctor", "--temporal", f.temporal, "--task-queue", f.name)
	if !strings.Contains(findings, "nothing starts on the task queue: paused by ") {
		t.Errorf("got\n%swant the pause", findings)
	}

	stop()
	out.skipTo(t, "No worker polls the task queue "+f.name)
	if got := f.limitLines("--temporal " + f.temporal)[0]; got.State != "no_workers" || got.Limit != 1 || got.Waiting == 0 || got.Unlimited != nil {
		t.Errorf("got %+v; want the limit of 1 without workers, and its backlog", got)
	}

	quiet := sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler))
	c, err := client.Dial(client.Options{HostPort: f.temporal, ConnectionOptions: devserver.Connection(), Identity: "forgot-the-plugin", Logger: quiet})
	must(t, err)
	defer c.Close()
	unlimited := sdkworker.New(c, f.name, sdkworker.Options{DisableWorkflowWorker: true})
	unlimited.RegisterActivity(g.run)
	must(t, unlimited.Start())
	defer unlimited.Stop()
	f.until("the poller is pointed out", func() bool {
		return slices.Equal(f.limitLines("--temporal " + f.temporal)[0].Unlimited, []string{"forgot-the-plugin"})
	})
}
