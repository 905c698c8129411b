package temporalredis_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdktestsuite "go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/notifier"
)

// A worker with the plugin. It needs a Temporal server, and a Redis at REDIS_URL.
func Example() {
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{})
	check(err)
	c, err := client.Dial(client.Options{Plugins: []client.Plugin{plugin}}) // its workers get the plugin too
	check(err)

	w := worker.New(c, "orders", worker.Options{}) // register your workflows and activities with it
	check(w.Run(worker.InterruptCh()))

	c.Close()
	check(plugin.Close(context.Background()))
}

func ExampleNewPlugin() {
	ctx := context.Background()
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		Redis: temporalredis.RedisOptions{URL: "embedded://"}, // a Redis inside the process; defaults to REDIS_URL
	})
	check(err)

	store, err := plugin.Store(ctx)
	check(err)
	refs, err := store.Set(ctx, temporalredis.Entry{ID: "prompt/summary", Value: "Summarize this."})
	check(err)
	fmt.Println(refs[0].ID)

	check(plugin.Close(ctx))
	// Output: prompt/summary
}

// With ids of its own, a program has to tell the status source Temporal's ids. The example needs a
// Temporal server, and a Redis at REDIS_URL.
func ExampleNewStatusSource() {
	ctx := context.Background()
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{WorkflowID: func(id string) string { return "shop/" + id }})
	check(err)
	c, err := client.Dial(client.Options{Plugins: []client.Plugin{plugin}})
	check(err)
	hub, err := plugin.Subscriber(ctx)
	check(err)

	source := temporalredis.NewStatusSource(c, func(id string) string { return strings.TrimPrefix(id, "shop/") })
	sub, err := hub.Subscribe(ctx, "shop/order-17", notifier.WithStatusSource(source))
	check(err)
	defer sub.Close()
	for event := range sub.Events() {
		fmt.Println(event.TaskID, event.Status)
		if event.EndsWorkflow() {
			break
		}
	}
}

// A worker's activities share the API's limits with all other workers. Outside an activity, and in a test
// environment as here, requests go straight through.
func ExampleTransport() {
	api := httptest.NewServer(http.NotFoundHandler())
	defer api.Close()
	httpClient := &http.Client{Transport: &temporalredis.Transport{}}

	lookUp := func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, api.URL, nil) // the activity's context
		if err != nil {
			return err
		}
		response, err := httpClient.Do(request) // waits for room, and again after a 429
		if err != nil {
			return err
		}
		fmt.Println(response.Status)
		return response.Body.Close()
	}
	runWorkflow(lookUp, func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		return workflow.ExecuteActivity(ctx, lookUp).Get(ctx, nil)
	})
	// Output: 404 Not Found
}

func ExampleWithLock() {
	charge := func(context.Context) error {
		fmt.Println("no other activity holds customer/acme")
		return nil
	}
	runWorkflow(charge, func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		locked := temporalredis.WithLock(ctx, "customer/acme")
		return workflow.ExecuteActivity(locked, charge).Get(ctx, nil)
	})
	// Output: no other activity holds customer/acme
}

func ExampleFence() {
	var stored uint64 // in your database, beside the data
	write := func(ctx context.Context) error {
		token, err := temporalredis.Fence(ctx)
		if err != nil {
			return err
		}
		if token < stored {
			return errors.New("a later holder of the lock has written")
		}
		fmt.Println("the token has risen:", token > stored)
		stored = token
		return nil
	}
	runWorkflow(write, func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		locked := temporalredis.WithLock(ctx, "customer/acme")
		if err := workflow.ExecuteActivity(locked, write).Get(ctx, nil); err != nil {
			return err
		}
		return workflow.ExecuteActivity(locked, write).Get(ctx, nil)
	})
	// Output:
	// the token has risen: true
	// the token has risen: true
}

func ExampleRunLocked() {
	step := func(_ context.Context, name string) error {
		fmt.Println(name, "while nobody else holds customer/acme")
		return nil
	}
	runWorkflow(step, func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		return temporalredis.RunLocked(ctx, "customer/acme", func(ctx workflow.Context) error {
			if err := workflow.ExecuteActivity(ctx, step, "read").Get(ctx, nil); err != nil {
				return err
			}
			return workflow.ExecuteActivity(ctx, step, "write").Get(ctx, nil)
		})
	})
	// Output:
	// read while nobody else holds customer/acme
	// write while nobody else holds customer/acme
}

func ExampleRunLimited() {
	export := func(context.Context) error {
		fmt.Println("at most 4 other workflows of acme are this far")
		return nil
	}
	runWorkflow(export, func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		return temporalredis.RunLimited(ctx, "tenant/acme", 5, func(ctx workflow.Context) error {
			return workflow.ExecuteActivity(ctx, export).Get(ctx, nil)
		})
	})
	// Output: at most 4 other workflows of acme are this far
}

func ExampleWithLimit() {
	export := func(context.Context) error {
		fmt.Println("one of at most 3 exports of acme")
		return nil
	}
	runWorkflow(export, func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		limited := temporalredis.WithLimit(ctx, "exports/acme", 3)
		return workflow.ExecuteActivity(limited, export).Get(ctx, nil)
	})
	// Output: one of at most 3 exports of acme
}

// The activity's task queue has an entry in Options.QueueLimits.
func ExampleSpend() {
	generate := func(ctx context.Context) error {
		const estimate = 2000
		_ = temporalredis.Spend(ctx, estimate)
		used := 1200 // from the provider's response
		fmt.Println("refunding", estimate-used)
		_ = temporalredis.Spend(ctx, used-estimate)
		return nil
	}
	runWorkflow(generate, func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: "anthropic", StartToCloseTimeout: time.Minute})
		return workflow.ExecuteActivity(ctx, generate).Get(ctx, nil)
	})
	// Output: refunding 800
}

// The activity's task queue has an entry in Options.QueueLimits.
func ExampleBackoff() {
	generate := func(ctx context.Context) error {
		if activity.GetInfo(ctx).Attempt == 1 { // the provider responds with a 429
			retryAfter := 10 * time.Millisecond
			fmt.Println("all workers wait for", retryAfter)
			_ = temporalredis.Backoff(ctx, retryAfter)
			return errors.New("rate limited")
		}
		fmt.Println("the retry succeeds")
		return nil
	}
	runWorkflow(generate, func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: "anthropic", StartToCloseTimeout: time.Minute})
		return workflow.ExecuteActivity(ctx, generate).Get(ctx, nil)
	})
	// Output:
	// all workers wait for 10ms
	// the retry succeeds
}

func ExampleWithConfig() {
	summarize := func(ctx context.Context) error {
		prompt, err := temporalredis.Config[string](ctx)
		if err != nil {
			return err
		}
		fmt.Println(*prompt)
		return nil
	}
	runWorkflow(summarize, func(ctx workflow.Context, ref temporalredis.Ref) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		configured := temporalredis.WithConfig(ctx, ref) // history gets only the reference
		return workflow.ExecuteActivity(configured, summarize).Get(ctx, nil)
	}, temporalredis.Entry{ID: "prompt/summary", Value: "Summarize this."})
	// Output: Summarize this.
}

func ExampleConfig() {
	type Agent struct{ Model, Instructions string }
	runAgent := func(ctx context.Context) error {
		agent, err := temporalredis.Config[Agent](ctx) // shared with other activities: do not change it
		if err != nil {
			return err
		}
		fmt.Println(agent.Model, "-", agent.Instructions)
		return nil
	}
	runWorkflow(runAgent, func(ctx workflow.Context, ref temporalredis.Ref) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		return workflow.ExecuteActivity(temporalredis.WithConfig(ctx, ref), runAgent).Get(ctx, nil)
	}, temporalredis.Entry{ID: "agent/editor", Value: Agent{Model: "small", Instructions: "Be brief."}})
	// Output: small - Be brief.
}

func ExampleSaveConfigs() {
	split := func(ctx context.Context) ([]temporalredis.Ref, error) {
		return temporalredis.SaveConfigs(ctx,
			temporalredis.Entry{ID: "book-7/chapter-1", Value: "A long text."},
			temporalredis.Entry{ID: "book-7/chapter-2", Value: "Another long text."},
		)
	}
	var chapters []temporalredis.Ref
	runWorkflow(split, func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		return workflow.ExecuteActivity(ctx, split).Get(ctx, &chapters)
	})
	fmt.Println(chapters[0].ID, chapters[1].ID)
	// Output: book-7/chapter-1 book-7/chapter-2
}

func ExampleWithTask() {
	charge := func(context.Context) error { return nil }
	events := runWorkflow(charge, func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		named := temporalredis.WithTask(ctx, "charge-1042")
		return workflow.ExecuteActivity(named, charge).Get(ctx, nil)
	})
	for _, event := range events {
		if event.TaskID != "" && event.Final {
			fmt.Println(event.TaskID, event.Status)
		}
	}
	// Output: charge-1042 SUCCESS
}

func ExampleProgress() {
	index := func(ctx context.Context) error {
		return temporalredis.Progress(ctx, temporalredis.Done{Done: 3, Total: 5})
	}
	events := runWorkflow(index, func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		return workflow.ExecuteActivity(ctx, index).Get(ctx, nil)
	})
	for _, event := range events {
		if event.Kind == "progress" {
			fmt.Println(string(event.Data))
		}
	}
	// Output: {"done":3,"total":5}
}

// runWorkflow runs a workflow and its activity without servers, and returns the status events. It
// saves the configs first, and passes their references as arguments. In a test, use package
// testsuite instead.
func runWorkflow(activityFunc, workflowFunc any, configs ...temporalredis.Entry) (events []temporalredis.Event) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	quiet := slog.New(slog.DiscardHandler)
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		Redis:             temporalredis.RedisOptions{URL: "embedded://"},
		QueueLimits:       map[string]temporalredis.Limit{"anthropic": {Concurrency: 20, TokensPerMinute: 400_000}},
		TemporalNamespace: "default-test-namespace",
		Environment:       func(string) (string, bool) { return "", false },
		Registerer:        prometheus.NewRegistry(),
		Logger:            quiet,
	})
	check(err)
	defer func() { check(plugin.Close(ctx)) }()

	var args []any
	store, err := plugin.Store(ctx)
	check(err)
	for _, config := range configs {
		refs, err := store.Set(ctx, config)
		check(err)
		args = append(args, refs[0])
	}

	var suite sdktestsuite.WorkflowTestSuite
	suite.SetLogger(sdklog.NewStructuredLogger(quiet))
	env := suite.NewTestWorkflowEnvironment()
	env.SetWorkerOptions(worker.Options{
		Plugins:                  []worker.Plugin{plugin},
		DeadlockDetectionTimeout: time.Minute,
	})
	env.SetTestTimeout(time.Minute)
	env.RegisterActivity(activityFunc)
	env.ExecuteWorkflow(workflowFunc, args...)
	check(env.GetWorkflowError())

	hub, err := plugin.Subscriber(ctx)
	check(err)
	sub, err := hub.Subscribe(ctx, "default-test-workflow-id", notifier.After("", 0))
	check(err)
	defer sub.Close()
	for event := range sub.Events() {
		events = append(events, event)
		if event.EndsWorkflow() {
			break
		}
	}
	return events
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
