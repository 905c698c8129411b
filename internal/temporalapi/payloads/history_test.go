package payloads

import (
	"testing"
	"testing/synctest"
	"time"

	"go.temporal.io/sdk/converter"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestBudget_starts_over_after_a_success_and_two_minutes_without_a_failure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, r := newHistoryBudget(), route{sender: order.Target, target: callFor("child").Target}
		for _, step := range []struct {
			name            string
			hasStored, fits bool
			after           time.Duration
		}{
			{name: "the first payload", fits: true},
			{name: "another master works", hasStored: true, after: 119 * time.Second},
			{name: "the master still fails", hasStored: true, after: 119 * time.Second},
			{name: "a long outage", after: time.Hour},
			{name: "the next outage", hasStored: true, after: 121 * time.Second, fits: true},
		} {
			if step.hasStored {
				b.noteStored()
			}
			<-time.After(step.after)
			if got := b.takeInOutage(t.Context(), r, roomInHistory); got != step.fits {
				t.Errorf("%s: got %t; want %t", step.name, got, step.fits)
			}
		}
	})
}

func TestBudget_stays_with_a_target_whose_id_the_caller_reuses(t *testing.T) {
	t.Parallel()
	for name, targetOf := range map[string]func(id string) converter.StorageDriverTargetInfo{
		"a workflow": func(id string) converter.StorageDriverTargetInfo {
			return converter.StorageDriverWorkflowInfo{WorkflowID: id, RunID: id}
		},
		"a standalone activity": func(id string) converter.StorageDriverTargetInfo {
			return converter.StorageDriverActivityInfo{ActivityType: id, ActivityID: id, RunID: id}
		},
	} {
		var counts byteCounts
		id, buffer := testinfra.ReusedString("one")
		counts.add(targetOf(id), 100)
		copy(buffer, "two")
		if got := counts.get(targetOf("one")); got != 100 {
			t.Errorf("%s: got %d bytes; want 100", name, got)
		}
	}
}

func TestBudget_is_shared_by_payloads_whose_sender_is_unknown(t *testing.T) {
	t.Parallel()
	b := newHistoryBudget()
	fits := func(child string) bool {
		return b.takeInOutage(t.Context(), routeOf(t.Context(), converter.StorageDriverWorkflowInfo{WorkflowID: child}), roomInHistory)
	}
	if !fits("first") || fits("second") {
		t.Error("want room for only the first child")
	}
}

func TestBudget_bounds_what_a_workflow_keeps_and_sends(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		own, sent, next int
		isForOther      bool
	}{
		"its own payloads":     {own: 1_500_000, sent: 1_000_000, next: 500_000},
		"those for others":     {own: 1_000_000, sent: 1_500_000, next: 500_000, isForOther: true},
		"both, for another":    {own: 2_000_000, next: 1_500_000, isForOther: true},
		"both, for the sender": {sent: 2_000_000, next: 1_500_000},
	} {
		b := newHistoryBudget()
		take := func(target string, bytes int) bool {
			return b.takeInOutage(t.Context(), route{sender: order.Target, target: callFor(target).Target}, bytes)
		}
		target := map[bool]string{false: "order", true: "second child"}[test.isForOther]
		if !take("order", test.own) || !take("first child", test.sent) || take(target, test.next+1) || !take(target, test.next) {
			t.Errorf("%s: want room for exactly %d more bytes", name, test.next)
		}
	}
}

func TestBudget_for_a_nearly_full_Redis_includes_the_payloads_of_an_outage(t *testing.T) {
	t.Parallel()
	b := newHistoryBudget()
	b.takeInOutage(t.Context(), routeOf(t.Context(), order.Target), roomInHistory-100)
	if b.takeForMemory(t.Context(), order.Target, 101) || !b.takeForMemory(t.Context(), order.Target, 100) {
		t.Error("want room for exactly 100 more bytes")
	}
}

func TestBudget_for_the_arguments_of_a_query_is_its_own(t *testing.T) {
	t.Parallel()
	s := newSDK()
	for range 2 {
		r := routeOf(OfQuery(t.Context()), converter.StorageDriverWorkflowInfo{WorkflowID: "order"})
		if !s.fits(r, roomInHistory) || s.fits(r, 1) {
			t.Error("want room for exactly 2 MB")
		}
	}
}

func TestBudget_of_an_outage_is_shared_by_completions_by_task_token(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, b := t.Context(), newHistoryBudget()
		fits := func(bytes int) bool {
			return b.takeInOutage(ctx, routeOf(ctx, converter.StorageDriverWorkflowInfo{}), bytes)
		}
		for outage := range 2 {
			for i := range 10 {
				if fits(roomInHistory+1) || !fits(roomInHistory) {
					t.Fatalf("outage %d, completion %d: want room for exactly 2 MB", outage, i)
				}
			}
			if fits(1) {
				t.Error("there is room for more than 20 MB")
			}
			if heartbeatByToken := routeOf(ctx, nil); !b.takeInOutage(ctx, heartbeatByToken, 1) || !b.takeInOutage(ctx, ofCommand, 1) {
				t.Error("other payloads have no room either")
			}
			b.noteStored()
			<-time.After(betweenOutages + time.Second)
		}
	})
}
