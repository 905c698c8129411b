package interceptors

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
)

// stopped is a host that has stopped when the first attempts begin.
type stopped struct {
	wiring.NoRedis
	attempts int // that find it stopped
}

func (s *stopped) Enter() (wiring.Resources, func(), error) {
	if s.attempts > 0 {
		s.attempts--
		return wiring.Resources{}, nil, errors.New("stopped")
	}
	return wiring.Resources{}, func() {}, nil
}

func TestAttemptsOnAStoppedWorkerDoNotCount(t *testing.T) {
	t.Parallel()
	quiet := slog.New(slog.DiscardHandler)
	around, err := NewWorker(&stopped{attempts: 2}, Options{Logger: quiet, Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	var suite testsuite.WorkflowTestSuite
	suite.SetLogger(log.NewStructuredLogger(quiet))
	env := suite.NewTestWorkflowEnvironment()
	env.SetWorkerOptions(worker.Options{Interceptors: []interceptor.WorkerInterceptor{around}})
	entered := 0
	alwaysFails := func() error {
		entered++
		return errors.New("no money")
	}
	env.RegisterActivityWithOptions(alwaysFails, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
			StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 5},
		})
		return workflow.ExecuteActivity(WithPolicy(ctx, Policy{Pause: On}), "act").Get(ctx, nil)
	})
	if err := env.GetWorkflowError(); err == nil || entered != 5 {
		t.Errorf("got %d runs of the code, %v; want 5", entered, err)
	}
}
