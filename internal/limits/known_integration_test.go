//go:build integration

package limits_test

import (
	"slices"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
)

func TestList_keeps_a_queue_limit_and_its_pollers_when_its_workers_have_gone(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		v := f.view()
		f.read(v, queue)
		f.read(v, named)
		polls := map[string]time.Time{"limited": time.Now(), "other": time.Now()}
		s := f.awaitStatus(queue, func(s limitadmin.Status) bool { return len(s.Workers) == 1 })
		if got := limitadmin.PollersWithoutLimit(s, polls); len(got) > 0 || !s.LastSeen.IsZero() {
			f.Errorf("got the pollers %q of %+v; want none, since a worker's identity is unknown", got, s)
		}
		v.Reporter().NotePoller(queue.Name, "limited")
		f.awaitStatus(queue, func(s limitadmin.Status) bool {
			return slices.Equal(limitadmin.PollersWithoutLimit(s, polls), []string{"other"})
		})

		f.must(v.Close(f.Context()))
		all, err := f.admin.List(f.Context())
		f.must(err)
		if len(all) != 1 || all[0].ID != queue || all[0].Effective != base || time.Since(all[0].LastSeen) > testTimeout {
			f.Fatalf("got %+v; want the queue limit with its values, last seen just now", all)
		}
		if got := limitadmin.PollersWithoutLimit(all[0], polls); !slices.Equal(got, []string{"other"}) {
			f.Errorf("got %q; want that a worker that has just stopped still counts as limited", got)
		}
		polls["limited"] = time.Now().Add(time.Minute)
		if got := limitadmin.PollersWithoutLimit(all[0], polls); len(got) != 2 {
			f.Errorf("got %q; want also the worker that has restarted without the limit", got)
		}
	})
}
