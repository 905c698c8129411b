package notifier

import (
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// Publishers write the index after the log, so a new workflow can be missing from the index.
func TestOverview_keeps_a_workflow_that_is_not_in_the_index_only_if_it_has_a_recent_event(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.hub.listEvery = 20 * time.Millisecond
	o := f.open(OverviewOptions{})
	old, recent := status("old", "", 0, StatusRunning), status("recent", "", 0, StatusRunning)
	old.Time = time.Now().Add(-time.Minute)
	recent.Time = time.Now().Add(time.Hour) // It stays recent however long the test takes.
	mustPublish(t, f.publisher, old, recent)
	mustFlush(t, f.publisher)
	index := f.hub.log.space.Active()
	testinfra.Eventually(t, "both workflows are in the index", func() bool {
		listed, _ := f.redis.ZMembers(index)
		return len(listed) == 2
	})
	f.waitFor(o, map[string]string{"old": "RUNNING ", "recent": "RUNNING "})

	f.redis.Del(index)
	f.waitFor(o, map[string]string{"recent": "RUNNING "})
}
