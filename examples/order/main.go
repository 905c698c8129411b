// Command order charges the cards of an order, one at a time. Without arguments it is a worker;
// `order order-17` starts that order and waits for it.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

var queue = cmp.Or(os.Getenv("TASK_QUEUE"), "orders")

type charge struct {
	Amount  int    `json:"amount"`
	Seconds int    `json:"seconds"`
	Terms   string `json:"terms"`
}

func checkout(ctx workflow.Context, refs []redisstate.Ref) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
	ctx = interceptors.WithPolicy(ctx, interceptors.Critical) // one at a time
	var results []workflow.Future
	for i, ref := range refs {
		task := interceptors.WithTask(ctx, fmt.Sprintf("charge-%d", i+1))
		results = append(results, workflow.ExecuteActivity(interceptors.WithConfig(task, ref), chargeCard))
	}
	for _, result := range results {
		if err := result.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

func chargeCard(ctx context.Context) error {
	config, err := activities.Config[charge](ctx)
	if err != nil {
		return err
	}
	fence, err := activities.Fence(ctx)
	if err != nil {
		return err
	}
	log.Printf("charging %d under fence %d", config.Amount, fence)
	select {
	case <-time.After(time.Duration(config.Seconds) * time.Second): // the work
	case <-ctx.Done(): // canceled, or the lock was lost
		return ctx.Err()
	}
	log.Printf("charged %d", config.Amount)
	return nil
}

func main() {
	ctx := context.Background()
	plugin, err := worker.NewPlugin(worker.Options{}) // uses the Redis at REDIS_URL
	check(err)
	c, err := client.Dial(client.Options{
		HostPort: os.Getenv("TEMPORAL_ADDRESS"), // localhost:7233 if unset
		Plugins:  []client.Plugin{plugin},       // the client's workers get it too
	})
	check(err)
	if len(os.Args) > 1 {
		start(ctx, c, plugin, os.Args[1])
	} else {
		work(c, plugin)
	}
	c.Close()
	check(plugin.Close(ctx)) // sends the events that this process still has
}

func work(c client.Client, plugin *worker.Plugin) {
	if address := os.Getenv("HEALTH_ADDRESS"); address != "" { // serves /readyz and /metrics
		health := &http.Server{Addr: address, Handler: plugin.Handler(), ReadHeaderTimeout: time.Second}
		go func() { check(health.ListenAndServe()) }()
	}
	w := sdkworker.New(c, queue, sdkworker.Options{})
	w.RegisterWorkflow(checkout)
	w.RegisterActivity(chargeCard)
	check(w.Run(sdkworker.InterruptCh()))
}

func start(ctx context.Context, c client.Client, plugin *worker.Plugin, order string) {
	store, err := plugin.Store(ctx)
	check(err)
	var configs []redisstate.Entry
	for i, amount := range []int{42, 7, 19} {
		configs = append(configs, redisstate.Entry{
			ID: fmt.Sprintf("%s/charge-%d", order, i+1), Workflow: order,
			Value: charge{Amount: amount, Seconds: 3, Terms: strings.Repeat("The buyer pays. ", 1000)},
		})
	}
	refs, err := store.Set(ctx, configs...) // only these references enter Temporal's history
	check(err)
	run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: order, TaskQueue: queue}, checkout, refs)
	check(err)
	check(run.Get(ctx, nil))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
