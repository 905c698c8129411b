package manual

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/testsuite"
)

// This file has samples of docs/locks.md and docs/troubleshooting.md; pages_test.go compares them.

func chargeNow(ctx context.Context, locks *locking.Manager, payment Payment) error {
	lease, err := locks.Acquire(ctx, "customer/"+payment.Customer, locking.WithWait(2*time.Second))
	if err != nil {
		return err
	}
	defer func() { _ = lease.Release(ctx) }()
	ctx, cancel := lease.Bind(ctx) // canceled if the lock is lost
	defer cancel()
	return debit(ctx, payment, lease.Fence())
}

func isLeaseLost(err error) bool {
	app, ok := errors.AsType[*temporal.ApplicationError](err)
	return ok && app.Type() == interceptors.LeaseLost
}

func TestSampleOfAcquireReleasesItsLockAndGivesUpOnABusyOne(t *testing.T) {
	t.Parallel()
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		Redis:       temporalredis.RedisOptions{URL: "embedded://" + t.Name()},
		Environment: func(string) (string, bool) { return "", false },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer plugin.Close(t.Context())
	locks, err := plugin.Locks(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	payment := Payment{Customer: "acme"}
	if err := chargeNow(t.Context(), locks, payment); err != nil {
		t.Fatal(err)
	}
	if _, err := locks.Acquire(t.Context(), "customer/acme", locking.WithWait(0)); err != nil {
		t.Fatalf("the sample has not released its lock: %v", err)
	}
	if err := chargeNow(t.Context(), locks, payment); !errors.Is(err, locking.ErrNotAcquired) {
		t.Errorf("with a busy lock, got %v; want ErrNotAcquired", err)
	}
}

func TestSampleRecognizesALostHold(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	var err error
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		err = temporalredis.RunLocked(ctx, "customer/acme", func(workflow.Context) error {
			env.FlushRedis()
			return nil
		})
		return nil
	})
	if !isLeaseLost(err) {
		t.Errorf("the sample does not recognize %v", err)
	}
}
