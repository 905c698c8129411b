package interceptors

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
)

// userCounter is a Host that counts its users.
type userCounter struct {
	users             atomic.Int32
	panicInBackground any
}

func (h *userCounter) Enter() (Resources, func(), error) {
	h.users.Add(1)
	return Resources{Publisher: noPublisher{}}, func() { h.users.Add(-1) }, nil
}
func (*userCounter) Publisher() notifier.Publisher { return noPublisher{} }
func (h *userCounter) GoEnding(query func(context.Context)) {
	defer func() { h.panicInBackground = recover() }()
	query(context.Background())
}

// workerWithTenants returns an interceptor whose Options.WorkflowID panics for an id without a slash.
func workerWithTenants(t *testing.T, host Host) *workerInterceptor {
	around, err := NewWorker(host, Options{
		WorkflowID: func(id string) string { return strings.Split(id, "/")[1] },
		Logger:     slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	testinfra.Must(t, err)
	w, _ := around.(*workerInterceptor)
	return w
}

// Plugin.Close would wait for DrainTimeout, and then report an activity that no longer runs.
func TestAttempt_leaves_its_host_if_WorkflowID_panics(t *testing.T) {
	t.Parallel()
	host := new(userCounter)
	var suite testsuite.WorkflowTestSuite
	suite.SetLogger(log.NewStructuredLogger(slog.New(slog.DiscardHandler)))
	env := suite.NewTestActivityEnvironment()
	env.SetWorkerOptions(worker.Options{Interceptors: []interceptor.WorkerInterceptor{workerWithTenants(t, host)}})
	env.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "act"})
	_, _ = env.ExecuteActivity("act")
	if got := host.users.Load(); got != 0 {
		t.Errorf("the host has %d users after the attempt; want 0", got)
	}
}

// For a run that started before the option was deployed, the final event can be the first call of WorkflowID.
func TestFinalEvent_does_not_end_the_process_if_WorkflowID_panics(t *testing.T) {
	t.Parallel()
	host := new(userCounter)
	info := &workflow.Info{WorkflowExecution: workflow.Execution{ID: "nightly-report"}}
	publishEnd(workerWithTenants(t, host), info, codeEnd{event: endOfCode(info, nil, nil)})
	if host.panicInBackground != nil {
		t.Errorf("a goroutine of the plugin panics: %v", host.panicInBackground)
	}
}
