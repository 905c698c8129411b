// Command fleetworker runs a workflow that uses all features together, until standard input ends. The test of a
// rolling deploy builds it with the last release and with this version.
//
// usage: fleetworker QUEUE MONITOR-URL PROVIDER-URL
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"sync"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

var (
	mainQueue, modelQueue = os.Args[1], os.Args[1] + "-models"
	monitorURL            = os.Args[2]
	provider              = mockprovider.Client{URL: os.Args[3], Key: "SECRET", HTTP: &http.Client{Transport: &temporalredis.Transport{}}}
)

func main() {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{QueueLimits: map[string]temporalredis.Limit{modelQueue: {Concurrency: 5}}})
	check(err)
	quiet := sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler))
	c, err := client.Dial(client.Options{HostPort: os.Getenv("TEMPORAL_ADDRESS"), Logger: quiet, Plugins: []client.Plugin{plugin}})
	check(err)
	defer c.Close()

	var workers []sdkworker.Worker
	for _, queue := range []string{mainQueue, modelQueue} {
		w := sdkworker.New(c, queue, sdkworker.Options{
			WorkflowPanicPolicy: sdkworker.FailWorkflow, // a history that does not replay fails the test
			WorkerStopTimeout:   30 * time.Second, DeadlockDetectionTimeout: 10 * time.Second,
		})
		w.RegisterWorkflow(Summarize)
		w.RegisterActivity(Generate)
		w.RegisterActivity(Use)
		check(w.Start())
		workers = append(workers, w)
	}
	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin)
	var stopping sync.WaitGroup
	for _, w := range workers {
		stopping.Go(w.Stop)
	}
	stopping.Wait()
	check(plugin.Close(context.Background()))
}

// Summarize calls a model under a queue limit and its tenant's limit, uses a hold, and then a lock that all runs share.
func Summarize(ctx workflow.Context, prompt temporalredis.Ref, tenant string) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, 20*time.Second)
	ctx = workflow.WithRetryPolicy(ctx, temporal.RetryPolicy{MaximumAttempts: 2}) // a stopping worker can lose a task
	model := temporalredis.WithLimit(temporalredis.WithConfig(workflow.WithTaskQueue(ctx, modelQueue), prompt), "tenant/"+tenant, 2)
	if err := workflow.ExecuteActivity(model, Generate, tenant).Get(ctx, nil); err != nil {
		return err
	}
	err := temporalredis.RunLocked(ctx, "hold/"+tenant, func(ctx workflow.Context) error {
		return workflow.ExecuteActivity(ctx, Use, time.Second/2, []string{"hold/" + tenant}).Get(ctx, nil)
	})
	if err != nil {
		return err
	}
	return workflow.ExecuteActivity(temporalredis.WithLock(ctx, "lock"), Use, time.Second/5, []string{"lock"}).Get(ctx, nil)
}

// Generate sends its config to the provider.
func Generate(ctx context.Context, tenant string) error {
	prompt, err := temporalredis.Config[string](ctx)
	if err != nil {
		return err
	}
	if _, err := provider.Generate(ctx, mockprovider.Request{Prompt: *prompt, Tokens: 100}); err != nil {
		return err
	}
	return Use(ctx, time.Second, []string{"queue", "tenant/" + tenant})
}

// Use tells the monitor that it uses the resources for some time. Its progress event helps to fill Redis.
func Use(ctx context.Context, duration time.Duration, resources []string) error {
	noise := make([]byte, 10_000)
	_, _ = rand.Read(noise)
	if err := temporalredis.Progress(ctx, noise); err != nil {
		return err
	}
	response, err := http.PostForm(monitorURL, url.Values{
		"workflow": {activity.GetInfo(ctx).WorkflowExecution.ID}, "resource": resources, "duration": {duration.String()},
	})
	if err != nil {
		return err
	}
	return response.Body.Close()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
