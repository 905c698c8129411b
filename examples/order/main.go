// Command order charges a customer's cards one at a time, whichever orders they belong to. Without
// arguments it is a worker; `order order-17` starts that order and waits for it.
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
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
)

var queue = cmp.Or(os.Getenv("TASK_QUEUE"), "orders")

type charge struct {
	Amount  int    `json:"amount"`
	Seconds int    `json:"seconds"`
	Terms   string `json:"terms"`
}

func checkout(ctx workflow.Context, customer string, refs []temporalredis.Ref) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
	locked := temporalredis.WithLock(ctx, "customer/"+customer) // one at a time, over all orders
	var results []workflow.Future
	for i, ref := range refs {
		task := temporalredis.WithTask(locked, fmt.Sprintf("charge-%d", i+1))
		results = append(results, workflow.ExecuteActivity(temporalredis.WithConfig(task, ref), chargeCard))
	}
	for _, result := range results {
		if err := result.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

func chargeCard(ctx context.Context) error {
	config, err := temporalredis.Config[charge](ctx)
	if err != nil {
		return err
	}
	token, err := temporalredis.Fence(ctx)
	if err != nil {
		return err
	}
	log.Printf("charging %d with fencing token %d", config.Amount, token)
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
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{}) // uses the Redis at REDIS_URL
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

func work(c client.Client, plugin *temporalredis.Plugin) {
	if address := os.Getenv("HEALTH_ADDRESS"); address != "" { // serves /readyz and /metrics
		health := &http.Server{Addr: address, Handler: plugin.Handler(), ReadHeaderTimeout: time.Second}
		go func() { check(health.ListenAndServe()) }()
	}
	w := worker.New(c, queue, worker.Options{})
	w.RegisterWorkflow(checkout)
	w.RegisterActivity(chargeCard)
	check(w.Run(worker.InterruptCh()))
}

func start(ctx context.Context, c client.Client, plugin *temporalredis.Plugin, order string) {
	store, err := plugin.Store(ctx)
	check(err)
	var configs []temporalredis.Entry
	for i, amount := range []int{42, 7, 19} {
		configs = append(configs, temporalredis.Entry{
			ID: fmt.Sprintf("%s/charge-%d", order, i+1), Workflow: order,
			Value: charge{Amount: amount, Seconds: 3, Terms: strings.Repeat("The buyer pays. ", 1000)},
		})
	}
	refs, err := store.Set(ctx, configs...) // only these references enter Temporal's history
	check(err)
	run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: order, TaskQueue: queue}, checkout, "acme", refs)
	check(err)
	check(run.Get(ctx, nil))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
