package main

import (
	"testing"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/deadlock"
	"github.com/compozy/temporal-redis/locking"
)

func TestHolder_between_two_activities_does_not_wait_for_its_child(t *testing.T) {
	t.Parallel()
	blockedChild := []pendingActivity{{waits: make([]deadlock.Wait, 1)}}
	for runsCode, want := range map[bool]int{true: 0, false: 1} {
		family := familyActivities{ofDescendants: blockedChild, runsCode: runsCode}
		if got := len(family.waitsOf(locking.Held{})); got != want {
			t.Errorf("with a workflow task: %v, got %d waits; want %d", runsCode, got, want)
		}
	}
}
