package interceptors_test

import (
	"log"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/worker"
)

// With the policy Critical, the activities UpdateState of one workflow run one at a time, on whichever worker. The
// workflow's code does not change.
func ExamplePolicy_critical() {
	plugin, err := worker.NewPlugin(worker.Options{
		Policies: map[string]interceptors.Policy{"UpdateState": interceptors.Critical},
	})
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.Dial(client.Options{Plugins: []client.Plugin{plugin}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
}

// The charges of one customer run one at a time, in all workflows.
func ExampleWithLock() {
	checkout := func(ctx workflow.Context, customer string) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		locked := interceptors.WithLock(ctx, "customer/"+customer)
		return workflow.ExecuteActivity(locked, "Charge", customer).Get(ctx, nil)
	}
	_ = checkout // register it with a worker
}

// No other workflow gets the lock between the two steps.
func ExampleRunLocked() {
	release := func(ctx workflow.Context, service string) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		return interceptors.RunLocked(ctx, "service/"+service, func(ctx workflow.Context) error {
			if err := workflow.ExecuteActivity(ctx, "Migrate", service).Get(ctx, nil); err != nil {
				return err
			}
			return workflow.ExecuteActivity(ctx, "Deploy", service).Get(ctx, nil)
		})
	}
	_ = release // register it with a worker
}
