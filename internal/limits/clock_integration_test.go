//go:build integration

package limits_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
)

// newClockedFleet returns a fleet, and a function that moves the clock of its Redis. That clock stands still otherwise.
func newClockedFleet(t *testing.T) (_ fleet, move func(time.Duration)) {
	server, now := miniredis.RunT(t), time.Now()
	server.SetTime(now)
	return newFleet(t, connect(t, &redis.Options{Addr: server.Addr()})), func(by time.Duration) {
		now = now.Add(by)
		server.SetTime(now)
	}
}

func TestClock_that_is_set_back_changes_no_wait(t *testing.T) {
	t.Parallel()
	paused, ended, lowered := limits.ID{Kind: limits.Named, Name: `a "at":5`}, limits.ID{Kind: limits.Named, Name: "ended"}, limits.ID{Kind: limits.Named, Name: "lowered"}
	for _, back := range []time.Duration{2 * time.Minute, 2 * time.Hour} {
		for _, isRestarted := range []bool{false, true} {
			t.Run(fmt.Sprint(back, ", restarted: ", isRestarted), func(t *testing.T) {
				t.Parallel()
				f, moveClock := newClockedFleet(t)
				v := f.view()
				f.read(v, queue)
				v.Spend(queue.Name, base, 610)
				v.Backoff(named, 10*time.Minute)
				f.must(f.admin.Pause(f.Context(), paused, limitadmin.Change{By: `"until":7`, For: 10 * time.Minute}))
				f.must(f.admin.Pause(f.Context(), ended, limitadmin.Change{By: "sam", For: 4 * time.Minute}))
				f.must(f.admin.Set(f.Context(), lowered, limits.Values{Concurrency: 3}, limitadmin.Change{By: "sam", For: 20 * time.Minute}))
				f.must(f.admin.Set(f.Context(), lowered, limits.Values{Concurrency: 2}, limitadmin.Change{By: "sam", For: 10 * time.Minute}))
				f.synced(v, queue)
				moveClock(5 * time.Minute)
				f.synced(v, queue)

				if isRestarted {
					f.must(v.Close(f.Context()))
					v = f.view()
				}
				moveClock(-back)
				for _, v := range []*limits.View{v, f.view()} { // the second must not correct the times again
					f.wantWait(f.synced(v, queue), limits.Budget, 5*time.Minute)
					f.wantWait(f.synced(v, named), limits.Backoff, 5*time.Minute)
					f.wantWait(f.synced(v, paused), limits.Paused, 5*time.Minute)
					f.await(v, ended, limits.Open, base.Concurrency)
					f.await(v, lowered, limits.Open, 2)
				}
				if by := f.status(paused).Pause.By; by != `"until":7` {
					t.Errorf("got a pause by %s; want the name unchanged", by)
				}
				moveClock(6 * time.Minute)
				f.await(v, lowered, limits.Open, 3)
				moveClock(10 * time.Minute)
				f.await(v, lowered, limits.Open, base.Concurrency)
			})
		}
	}
}

func TestClock_that_is_set_back_leaves_a_later_change_its_time(t *testing.T) {
	t.Parallel()
	f, moveClock := newClockedFleet(t)
	f.must(f.admin.Pause(f.Context(), queue, limitadmin.Change{By: "sam", For: 10 * time.Minute}))
	moveClock(-2 * time.Hour) // while no worker runs
	f.must(f.admin.Pause(f.Context(), named, limitadmin.Change{By: "sam", For: 30 * time.Minute}))

	v := f.view()
	f.wantWait(f.synced(v, queue), limits.Paused, 10*time.Minute)
	f.wantWait(f.synced(v, named), limits.Paused, 30*time.Minute)
}

// The clock of a real server cannot be set, so this stores what a clock that was two hours ahead has left.
func TestClock_is_corrected_on_each_deployment(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		then := time.Now().Add(2 * time.Hour)
		end := then.Add(5 * time.Minute)
		for key, value := range map[string]any{
			f.space.LimitsClock():           then.UnixMicro(),
			f.space.LimitClock(queue.Name):  then.UnixMicro(),
			f.space.LimitBudget(queue.Name): end.UnixMicro(),
			f.space.LimitBackoffs():         limits.Table[limits.Millis]{Entries: map[string]limits.Millis{named.String(): limits.MillisOf(end)}}.Text(),
			f.space.LimitOverrides(): limits.Table[limits.Settings]{Entries: map[string]limits.Settings{
				"limit:paused": {Pause: limits.Setting{At: limits.MillisOf(then), Until: limits.MillisOf(end)}},
			}}.Text(),
		} {
			f.must(f.client.Set(f.Context(), key, value, time.Hour).Err())
		}

		v := f.view()
		f.wantWait(f.synced(v, queue), limits.Budget, 5*time.Minute)
		f.wantWait(f.synced(v, named), limits.Backoff, 5*time.Minute)
		f.wantWait(f.synced(v, limits.ID{Kind: limits.Named, Name: "paused"}), limits.Paused, 5*time.Minute)
	})
}
