//go:build integration

package limits_test

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// synced returns the state after a sync. It takes two for a View to learn a rate and to store it.
func (f fleet) synced(v *limits.View, id limits.ID) limits.State {
	f.Helper()
	for range 2 {
		f.read(v, id)
		v.Sync(f.Context())
	}
	return f.read(v, id)
}

func (f fleet) status(id limits.ID) limitadmin.Status {
	f.Helper()
	return f.awaitStatus(id, func(s limitadmin.Status) bool { return len(s.Workers) > 0 })
}

func (f fleet) wantChange(had bool, err error) {
	f.Helper()
	if !had || err != nil {
		f.Fatalf("got %v, %v; want a change", had, err)
	}
}

func TestDebt_is_tokens_so_a_new_rate_applies_to_it(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		a, b := f.view(), f.view()
		f.must(f.admin.Set(f.Context(), queue, limits.Values{TokensPerMinute: 6}, alex))
		f.read(a, queue)
		a.Spend(queue.Name, base, 301)
		a.Flush(f.Context(), queue)
		f.wantWait(f.synced(b, queue), limits.Budget, 50*time.Minute)

		f.must(f.admin.Set(f.Context(), queue, limits.Values{TokensPerMinute: 30}, alex))
		f.wantWait(f.synced(b, queue), limits.Budget, 10*time.Minute)
		f.wantChange(f.admin.Reset(f.Context(), queue))
		f.wantWait(f.synced(a, queue), limits.Budget, 5*time.Minute)
		if debt, listed := f.read(a, queue).Debt, -f.status(queue).TokensLeft; min(debt, listed) < 280 || max(debt, listed) > 300 {
			f.Errorf("got a debt of %d tokens, and %d in the list; want 300", debt, listed)
		}
	})
}

func TestToken_debt_stored_by_0_5_0_applies_only_to_a_limit_with_a_token_budget(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	f.must(f.client.Set(f.Context(), f.space.LimitBudget(queue.Name), time.Now().Add(10*time.Minute).UnixMicro(), time.Hour).Err())
	withoutBudget := f.view()
	if s, err := withoutBudget.Read(f.Context(), queue, limits.Values{Concurrency: 20}); err != nil || s.Reason != limits.Open {
		t.Errorf("got %+v, %v; want no debt without a budget", s, err)
	}
	if s := f.status(queue); s.Reason != limits.Open {
		t.Errorf("got %+v in the list; want no debt", s)
	}

	v := f.view()
	f.wantWait(f.synced(v, queue), limits.Budget, 10*time.Minute)
	f.must(f.admin.Set(f.Context(), queue, limits.Values{TokensPerMinute: 120}, alex))
	f.wantWait(f.synced(v, queue), limits.Budget, 5*time.Minute)
}

func TestStored_times_are_capped_after_the_clock_was_set_back(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		tomorrow := time.Now().Add(24 * time.Hour)
		budgetKey, backoffs := f.space.LimitBudget(queue.Name), limits.Table[limits.Millis]{Entries: map[string]limits.Millis{named.String(): limits.MillisOf(tomorrow)}}
		f.must(f.client.Set(f.Context(), budgetKey, tomorrow.UnixMicro(), 0).Err())
		f.must(f.client.Set(f.Context(), f.space.LimitRate(queue.Name), fmt.Sprint("60 ", tomorrow.UnixMicro()), 0).Err())
		f.must(f.client.Set(f.Context(), f.space.LimitBackoffs(), backoffs.Text(), 0).Err())

		v := f.view()
		f.wantWait(f.synced(v, queue), limits.Budget, time.Hour)
		f.wantWait(f.synced(v, named), limits.Backoff, time.Hour)
		if stored := limits.ParseMicros(f.client.Get(f.Context(), budgetKey).Val()); time.Until(stored) > time.Hour {
			f.Errorf("got the stored time %v; want it capped, so that the hour passes", stored)
		}
	})
}

func TestResume_keeps_overrides_and_Clear_reaches_the_worker_that_backed_off(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		v := f.view()
		f.must(f.admin.Set(f.Context(), queue, limits.Values{Concurrency: 3}, alex))
		f.must(f.admin.Pause(f.Context(), queue, alex))
		f.read(v, queue)
		v.Spend(queue.Name, base, 610)
		v.Backoff(queue, time.Minute)
		v.Backoff(named, time.Minute)
		f.await(v, queue, limits.Paused, 3)

		f.wantChange(f.admin.Resume(f.Context(), queue))
		f.wantWait(f.synced(v, queue), limits.Budget, 10*time.Minute)
		f.wantChange(f.admin.Clear(f.Context(), queue))
		if s := f.synced(v, queue); s.Reason != limits.Open || s.Concurrency != 3 {
			f.Errorf("got %+v; want the limit open at 3", s)
		}
		f.wantWait(f.read(v, named), limits.Backoff, time.Minute)
	})
}

func TestExpired_override_falls_back_to_the_previous_override(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	v, briefly := f.view(), limitadmin.Change{By: "sam", For: time.Second}
	f.must(f.admin.Set(f.Context(), queue, limits.Values{Concurrency: 3, TokensPerMinute: 30}, alex))
	f.must(f.admin.Pause(f.Context(), queue, alex))
	f.must(f.admin.Pause(f.Context(), queue, briefly))
	f.must(f.admin.Set(f.Context(), queue, limits.Values{Concurrency: 2}, limitadmin.Change{By: "sam", For: time.Hour}))
	f.must(f.admin.Set(f.Context(), queue, limits.Values{Concurrency: 1, TokensPerMinute: 10}, briefly))

	if s := f.await(v, queue, limits.Paused, 2); s.TokensPerMinute != 30 {
		t.Errorf("got %d tokens per minute; want the standing 30", s.TokensPerMinute)
	}
	if s := f.status(queue); s.Pause.By != "alex" || s.Concurrency.Value != 2 || s.Concurrency.Then.Value != 3 {
		t.Errorf("got %+v and %+v; want alex's pause, and 2 and then 3", s.Pause, s.Concurrency)
	}
}

func TestList_reads_a_report_of_version_0_5_0(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	f.read(f.view(), named)
	keys := []string{f.space.LimitReport("old"), f.space.LimitReports()}
	old := fmt.Sprintf(`{"process":"old","limits":{%q:{"base":{"concurrency":20}}}}`, named)
	f.must(limits.StoreReport.Run(f.Context(), f.client, keys, "old", old, time.Hour.Milliseconds()).Err())
	s := f.awaitStatus(named, func(s limitadmin.Status) bool { return len(s.Workers) == 2 })
	if !slices.ContainsFunc(s.Workers, func(w limitadmin.Worker) bool { return w.Process == "old" && w.Base.Concurrency == 20 }) {
		t.Errorf("got %+v; want the old worker with its limit of 20", s.Workers)
	}
}

func TestPermit_search_range_shrinks_after_a_raised_limit_is_reset(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	v := f.view()
	liftAndReset := func() limits.State {
		f.must(f.admin.Set(f.Context(), named, limits.Values{Concurrency: limits.MaxConcurrency}, alex))
		f.wantChange(f.admin.Reset(f.Context(), named))
		return f.synced(v, named)
	}
	wantHighest := func(when string, want int) {
		t.Helper()
		if got := f.read(v, named).Highest; got != want {
			t.Errorf("%s: got the highest permit %d; want %d", when, got, want)
		}
	}

	v.NoteGrant(liftAndReset(), 0)
	wantHighest("while other workers may still take high permits", limits.MaxConcurrency)
	v.SkipCensusDelay(named)
	v.NoteGrant(f.read(v, named), 500)
	wantHighest("while one is held", 500)
	v.NoteGrant(f.read(v, named), 7)
	wantHighest("after its release", 20)
	liftAndReset()
	wantHighest("after another override", limits.MaxConcurrency)
}

func TestView_sends_tokens_and_backoffs_once_redis_allows_it_again(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.WithUser("worker", "on", ">secret", "~*", "+@all", "-eval", "-evalsha"))
	f := newFleet(t, server.Client(t))
	v := f.viewOn(connectAs(t, server, "worker"), slog.New(slog.DiscardHandler))
	v.Spend(queue.Name, base, 610)
	v.Backoff(named, time.Minute)
	testinfra.Eventually(t, "Redis has denied them", func() bool { return v.State(queue, base).Reason == limits.Budget })

	f.must(f.client.Do(f.Context(), "acl", "setuser", "worker", "+@all").Err())
	f.must(v.Close(f.Context()))
	f.wantWait(f.read(f.view(), queue), limits.Budget, 10*time.Minute)
	f.wantWait(f.read(f.view(), named), limits.Backoff, time.Minute)
}
