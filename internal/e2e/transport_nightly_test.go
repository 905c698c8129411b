//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// overloaded returns a setup whose provider rejects everything, its worker, and the errors of its activity's code.
func overloaded(t *testing.T) (*setup, sdkworker.Worker, <-chan error) {
	t.Helper()
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "240")
		w.WriteHeader(529)
	}))
	t.Cleanup(provider.Close)
	s := newSetup(t, redistest.Shared(t).URL())
	generate, returned := generateAt(provider.URL), make(chan error, 1)
	w := s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		err := generate(ctx)
		returned <- err
		return err
	})
	return s, w, returned
}

func wantLastRejection(ctx context.Context, t *testing.T, returned <-chan error) {
	t.Helper()
	select {
	case err := <-returned:
		if err == nil || !strings.Contains(err.Error(), "status 529") {
			t.Errorf("got %v; want the last rejection", err)
		}
	case <-ctx.Done():
		t.Fatal("the request still waits")
	}
}

func TestTransportWaitCountsAgainstScheduleToClose(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s, _, returned := overloaded(t)
	err := s.run(ctx, t, callActivities, calls{Options: workflow.ActivityOptions{StartToCloseTimeout: tight, ScheduleToCloseTimeout: 2 * tight}})
	if timeout, ok := errors.AsType[*temporal.TimeoutError](err); !ok || timeout.TimeoutType().String() != "ScheduleToClose" {
		t.Errorf("got %v; want that timeout", err)
	}
	wantLastRejection(ctx, t, returned)
}

func TestTransportWaitEndsWithItsWorkflow(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s, _, returned := overloaded(t)
	options := attempts(1)
	options.HeartbeatTimeout, options.WaitForCancellation = tight, true
	run := s.start(ctx, t, callActivities, calls{Options: options})
	s.untilWaitingForAccount(ctx, t, run)
	must(t, s.client.CancelWorkflow(ctx, run.GetID(), ""))
	wantLastRejection(ctx, t, returned)
	if err := run.Get(ctx, nil); !temporal.IsCanceledError(err) {
		t.Errorf("got %v; want a canceled workflow", err)
	}
}

func TestTransportWaitEndsTenSecondsIntoAStop(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s, w, returned := overloaded(t)
	s.untilWaitingForAccount(ctx, t, s.start(ctx, t, callActivities, calls{Options: attempts(1)}))
	began := time.Now()
	w.Stop() // after 30 s it would cancel the activity
	if took := time.Since(began); took < 10*time.Second || took > 25*time.Second {
		t.Errorf("the stop took %v; want 10 s and a little", took)
	}
	wantLastRejection(ctx, t, returned)
}
