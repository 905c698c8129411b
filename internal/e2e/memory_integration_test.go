//go:build integration

package e2e

import (
	"crypto/rand"
	"strconv"
	"testing"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// Promise: events-make-room
func TestActivityRunsInARedisThatIsFullOfEvents(t *testing.T) {
	t.Parallel()
	const maxMemory, workflows, eventsEach, eventBytes = 6 << 20, 200, 10, 4000
	ctx := testContext(t)
	server := redistest.Start(t, redistest.WithConfig("latency-tracking", "no"))
	earlier := newPlugin(t, server.URL())
	publisher, err := earlier.Publisher(ctx)
	must(t, err)
	for range workflows {
		ev := notifier.Event{WorkflowID: newID(), RunID: "run", Status: notifier.StatusSuccess, Final: true}
		for i := range eventsEach {
			task := ev
			task.TaskID, task.Data = strconv.Itoa(i), strconv.AppendQuote(nil, noise(eventBytes/2)) // stored in the log and the snapshot
			must(t, publisher.Publish(task))
		}
		must(t, publisher.Publish(ev))
		must(t, earlier.Flush(ctx))
	}
	must(t, earlier.Close(ctx))
	control := server.ControlClient(t)
	must(t, control.ConfigSet(ctx, "maxmemory", strconv.Itoa(maxMemory)).Err())
	if err := control.Set(ctx, "probe", 1, 0).Err(); err == nil {
		t.Fatal("Redis is not full")
	}

	s := newSetup(t, server.URL())
	s.serve(t, sdkworker.Options{}, succeed)
	must(t, s.run(ctx, t, callActivities, calls{Options: attempts(2), Lock: "needs memory"}))
}

func noise(bytes int) string {
	var text []byte
	for len(text) < bytes {
		text = append(text, rand.Text()...)
	}
	return string(text[:bytes])
}
