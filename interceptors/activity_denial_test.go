package interceptors_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"
	sdktestsuite "go.temporal.io/sdk/testsuite"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
	"github.com/compozy/temporal-redis/locking"
)

// denyingLocks return the error of a user without permissions, until these are granted.
type denyingLocks struct {
	locking.LockManager
	granted bool
}

func (l *denyingLocks) Acquire(ctx context.Context, resource string, opts ...locking.Option) (*locking.Lease, error) {
	if l.granted {
		return l.LockManager.Acquire(ctx, resource, opts...)
	}
	return nil, fmt.Errorf("acquire: %w", locking.ErrDenied)
}

// available is an Availability that finds no outage.
type available struct{}

func (available) Available() bool { return true }

// lockHost is a host with locks.
type lockHost struct {
	wiring.NoRedis
	locks locking.LockManager
}

func (h lockHost) Enter() (wiring.Resources, func(), error) {
	return wiring.Resources{Locks: h.locks, LockHealth: available{}}, func() {}, nil
}

// runActivity runs an activity that does nothing, with the interceptor.
func runActivity(inbound interceptor.WorkerInterceptor) error {
	var suite sdktestsuite.WorkflowTestSuite
	env := suite.NewTestActivityEnvironment()
	env.SetTestTimeout(time.Minute)
	env.SetWorkerOptions(sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{inbound}})
	env.RegisterActivityWithOptions(doNothing, activity.RegisterOptions{Name: "act"})
	_, err := env.ExecuteActivity("act")
	return err
}

// The health probe can succeed with fewer permissions than activities need. Then the activity itself
// must log the denial: once, however many attempts find it.
func TestActivityLogsADenialThatTheProbeMisses(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	client := redis.NewClient(&redis.Options{Addr: miniredis.RunT(t).Addr()})
	manager, err := locking.New(client, locking.Options{Namespace: "temporal-redis", Logger: slog.New(slog.DiscardHandler), Registerer: registry})
	if err != nil {
		t.Fatal(err)
	}
	locks := &denyingLocks{LockManager: manager}
	var log bytes.Buffer // read after the activity has ended
	inbound, err := interceptors.NewWorker(lockHost{locks: locks}, interceptors.Options{
		DefaultPolicy: interceptors.Critical, Registerer: registry, Pause: interceptors.Pause{Hold: interceptors.Off},
		Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, granted := range []bool{false, false, true} {
		locks.granted = granted
		err := runActivity(inbound)
		if granted && err != nil {
			t.Errorf("got %v with the rights", err)
		}
		if !granted {
			wantText(t, err, "denied")
		}
		if n := strings.Count(log.String(), "op=activity"); n != 1 {
			t.Errorf("got %d log lines of the activities; want 1: %s", n, log.String())
		}
	}
}
