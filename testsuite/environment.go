package testsuite

import (
	"testing"

	sdktestsuite "go.temporal.io/sdk/testsuite"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Options are the settings of a test environment. The zero value works.
type Options struct {
	// Plugin holds the plugin's options. Fields that are not set default to a new embedded Redis, a new registry,
	// no environment variables, a logger that writes warnings to the test's output, and Pause.Hold Off: Temporal's
	// test environments skip time only between attempts, so an attempt would wait for Redis in real time.
	Plugin worker.Options
	// Worker holds the options of Temporal's worker, to which the environment adds the plugin. Its
	// DeadlockDetectionTimeout defaults to 10 s instead of 1 s, since an overloaded test machine would look like a
	// deadlock.
	Worker sdkworker.Options
}

// WorkflowEnvironment is Temporal's TestWorkflowEnvironment with the plugin.
type WorkflowEnvironment struct {
	*sdktestsuite.TestWorkflowEnvironment
	*harness
}

// NewWorkflowEnvironment returns a workflow test environment with the plugin and its own Redis. It
// closes them at the end of the test, and fails the test if it cannot start them.
func NewWorkflowEnvironment(t testing.TB, o Options) *WorkflowEnvironment {
	t.Helper()
	h := newHarness(t, o)
	var suite sdktestsuite.WorkflowTestSuite
	env := suite.NewTestWorkflowEnvironment()
	env.SetWorkerOptions(h.worker)
	return &WorkflowEnvironment{TestWorkflowEnvironment: env, harness: h}
}

// ActivityEnvironment is Temporal's TestActivityEnvironment with the plugin.
type ActivityEnvironment struct {
	*sdktestsuite.TestActivityEnvironment
	*harness
}

// NewActivityEnvironment returns an activity test environment with the plugin and its own Redis.
// See [NewWorkflowEnvironment].
func NewActivityEnvironment(t testing.TB, o Options) *ActivityEnvironment {
	t.Helper()
	h := newHarness(t, o)
	var suite sdktestsuite.WorkflowTestSuite
	env := suite.NewTestActivityEnvironment()
	env.SetWorkerOptions(h.worker)
	return &ActivityEnvironment{TestActivityEnvironment: env, harness: h}
}

// SetCall makes the following activities run as if a workflow had scheduled
// them with interceptors.WithConfig, WithTask and WithPolicy. A zero ref means
// no config. SetCall and SetHeader replace each other.
func (e *ActivityEnvironment) SetCall(ref redisstate.Ref, taskID string, p interceptors.Policy) {
	e.t.Helper()
	header, err := interceptors.Header(ref, taskID, p)
	check(e.t, err)
	e.SetHeader(header)
}
