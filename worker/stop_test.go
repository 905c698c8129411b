package worker

import (
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, leak.DeadDial())
}

func TestStop_of_the_last_worker_closes_Redis_unless_it_is_used(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(*Plugin) (release func(), err error){
		"by nothing": func(*Plugin) (func(), error) { return func() {}, nil },
		"by an activity that ignores the end of its context": func(p *Plugin) (func(), error) {
			_, release, err := workerHost{p}.Enter()
			return release, err
		},
		"by the program": func(p *Plugin) (func(), error) {
			_, err := p.Store(t.Context())
			return func() {}, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			plugin := run(t, Options{Redis: redisstate.Options{URL: "redis://" + mini.Start(t).Addr()}, FlushTimeout: 100 * time.Millisecond})
			release, err := use(plugin)
			if err != nil {
				t.Fatal(err)
			}
			store := plugin.rt.store
			plugin.stop(t.Context(), "a")
			if _, err := store.Set(t.Context(), redisstate.Entry{ID: "a", Value: 1}); (err != nil) != (name == "by nothing") {
				t.Errorf("got %v from the store after the stop", err)
			}
			release()
			for end := time.Now().Add(10 * time.Second); name != "by the program"; <-time.After(time.Millisecond) { // the last use closes Redis
				if _, err := store.Set(t.Context(), redisstate.Entry{ID: "a", Value: 1}); err != nil {
					break
				} else if time.Now().After(end) {
					t.Fatal("Redis stays open after its last use")
				}
			}
		})
	}
}

// After a workflow's code has returned, the plugin asks Temporal how it ended. Programs close the
// client after Stop, which would leave the workflow RUNNING in lists.
func TestStop_waits_for_the_ends_of_workflows(t *testing.T) {
	t.Parallel()
	plugin := run(t, Options{Redis: redisstate.Options{URL: "redis://" + mini.Start(t).Addr()}})
	_, release, err := workerHost{plugin}.Enter()
	if err != nil {
		t.Fatal(err)
	}
	var known atomic.Bool
	time.AfterFunc(50*time.Millisecond, func() { known.Store(true); release() })
	if plugin.stop(t.Context(), "a"); !known.Load() {
		t.Error("Stop returned before the end was known")
	}
}
