//go:build integration

package locking

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestList_needs_only_a_majority_of_the_masters(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 5)
	m := s.open(t, longLeases)
	acquire(t, m, "r")
	for _, silent := range s[:2] {
		must(t, silent.Pause())
		defer func() { _ = silent.Resume() }()
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	held, err := m.List(ctx)
	if err != nil || len(held) != 1 || held[0].Resource != "r" || held[0].Of != 5 {
		t.Errorf("got %+v, %v; want r", held, err)
	}
}

func TestList_shows_the_figures_of_the_holder(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 3)
	holder, other := s.open(t, longLeases), s.open(t, longLeases)
	owner := Owner{Task: "charge", WorkflowID: strings.Repeat("€", 1000)}
	lease := acquire(t, holder, "r", WithOwner(owner))
	granted := time.Now()
	list := func() Held {
		held, err := holder.List(t.Context())
		if err != nil || len(held) != 1 {
			t.Fatalf("got %+v, %v; want one lock", held, err)
		}
		return held[0]
	}
	testinfra.Eventually(t, "all masters have the lock", func() bool { return list().Masters == 3 })
	for range 2 {
		startWaiter(t, other, "r")
	}
	testinfra.Eventually(t, "both waiters of the other process are counted", func() bool { return list().Waiters == 2 })
	for _, master := range s[:2] { // each gets the lock again with a renewal
		runCommand(t, master, "del", holder.space.Lock("r"))
		testinfra.Eventually(t, "the lock is restored", func() bool { return lease.Renew(t.Context()) == nil && list().Masters == 3 })
	}

	owner.WorkflowID = strings.Repeat("€", 341) // what fits into 1024 bytes
	age := time.Since(granted)
	got := list()
	if got.Fence != lease.Fence() || got.Age < age || got.Owner != owner {
		t.Errorf("got %+v; want the fencing token %d, and an age of at least %v", got, lease.Fence(), age)
	}
}
