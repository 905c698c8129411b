package workflowrun

import (
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/interceptors/internal/events"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

type hostWithoutActivities struct{ wiring.NoRedis }

func (hostWithoutActivities) PollsActivities() bool { return false }

func TestWorker_lets_other_workflows_pass_while_a_warning_is_logged(t *testing.T) {
	t.Parallel()
	for name, warn := range map[string]func(*Worker, string){
		"a child":           (*Worker).logChildWithoutLocks,
		"a Nexus operation": (*Worker).logNexusWithoutLocks,
		"no activities":     (*Worker).logIfNoActivities,
		"another namespace": func(w *Worker, namespace string) { _ = w.events.CheckNamespace("own", namespace) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var w *Worker
			var hasPassed atomic.Bool
			log := telemetrytest.LoggerFunc(func() {
				go func() {
					warn(w, "second")
					hasPassed.Store(true)
				}()
				testinfra.Eventually(t, "the second workflow has passed", hasPassed.Load)
			})
			w = NewWorker(hostWithoutActivities{}, nil, &events.Emitter{Logger: log}, Options{Logger: log})

			warn(w, "first")

			if !hasPassed.Load() {
				t.Error("got no warning")
			}
		})
	}
}
