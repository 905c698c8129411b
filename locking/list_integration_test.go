//go:build integration

package locking

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/locklist"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestList_needs_only_a_majority_of_the_masters(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 5)
	m := openOn(t, longLeases, s.clients(t)...)
	acquire(t, m, "r")
	for _, silent := range s[:2] {
		must(t, silent.Pause())
		defer func() { _ = silent.Resume() }()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second) // ends before the clients' timeouts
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

func TestList_counts_no_waiters_of_another_database(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	holding := func(database int) *Manager {
		options := server.Options()
		options.Dialer = redistest.DialInDatabase(database) // so only the server knows it
		client := redis.NewClient(options)
		t.Cleanup(func() { _ = client.Close() })
		m := openOn(t, longLeases, client)
		acquire(t, m, "r")
		return m
	}
	waitersOf := func(m *Manager) int {
		held, err := m.List(t.Context())
		must(t, err)
		return held[0].Waiters
	}
	ours, theirs := holding(0), holding(1)
	startWaiter(t, theirs, "r")

	testinfra.Eventually(t, "the neighbor counts its waiter", func() bool { return waitersOf(theirs) == 1 })
	if got := waitersOf(ours); got != 0 {
		t.Errorf("got %d waiters; want none", got)
	}
}

// addKeys stores n keys, whose names have their number between prefix and suffix.
func addKeys(t *testing.T, server *redistest.Server, prefix, suffix string, n int) {
	t.Helper()
	runCommand(t, server, "eval", "for i = 1, ARGV[3] do redis.call('SET', ARGV[1] .. i .. ARGV[2], 'x') end return 1", 0, prefix, suffix, n)
}

func namesOf(held []Held) (names []string) {
	for _, h := range held {
		names = append(names, fmt.Sprint(h.Resource, "/", h.Place))
	}
	return names
}

// afterScanStep calls do after each reply to a SCAN.
func afterScanStep(client redis.UniversalClient, do func(ctx context.Context)) {
	client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		err := send(ctx, cmds)
		if cmds[0].Name() == "scan" {
			do(ctx)
		}
		return err
	}))
}

func TestList_scans_once_and_pipelines_its_reads(t *testing.T) {
	t.Parallel()
	const otherKeys, locks = 27_000, 3000
	server := redistest.Start(t)
	client := dial(t, server.Addr())
	m := openOn(t, longLeases, client)
	addKeys(t, server, "other:", "", otherKeys)
	addKeys(t, server, m.space.Namespace()+":lock:{", "}", locks)
	trips := countRoundTrips(client)
	deadlines := make(map[time.Time]bool)
	afterScanStep(client, func(ctx context.Context) {
		deadline, _ := ctx.Deadline()
		deadlines[deadline] = true
	})

	held, err := m.List(t.Context())
	must(t, err)
	const maxTrips = 50 // 30 steps of the scan, and the reads, which are repeated on a slow machine
	if len(held) != locks || trips.Load() > maxTrips {
		t.Errorf("got %d locks in %d round trips; want %d in at most %d", len(held), trips.Load(), locks, maxTrips)
	}
	if len(deadlines) == 1 {
		t.Error("all steps of the scan share one deadline; want a timeout for each")
	}
}

func TestList_reads_only_the_names_of_a_query(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		m := open()
		acquire(t, m, "lock")
		acquire(t, m, "other")
		acquire(t, m, "limit", WithPlaces(1))
		names := locklist.Names{{Resource: "lock"}: true, {Resource: "free"}: true}
		names.AddPermitsUpTo(locklist.Name{Resource: "limit", Permit: 5})
		held, err := m.List(locklist.WithQuery(t.Context(), locklist.Query{Only: names}))
		if want := []string{"limit/1", "lock/0"}; err != nil || !slices.Equal(namesOf(held), want) {
			t.Errorf("got %q, %v; want %q", namesOf(held), err, want)
		}
	})
}

func TestList_counts_permits_that_were_taken_during_a_long_scan(t *testing.T) {
	t.Parallel()
	client := dial(t, redistest.Start(t).Addr())
	m := openOn(t, longLeases, client)
	acquire(t, m, "r", WithPlaces(2))
	afterScanStep(client, func(context.Context) {
		if _, err := m.Acquire(t.Context(), "r", WithPlaces(2)); err != nil {
			t.Error(err)
		}
		<-time.After(longScan)
	})
	if held, err := m.List(t.Context()); err != nil || len(held) != 2 {
		t.Errorf("got %q, %v; want both permits", namesOf(held), err)
	}
}

func TestClose_interrupts_a_scan(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	addKeys(t, server, "other:", "", 3*scanCount)
	client := dial(t, server.Addr())
	m := openOn(t, longLeases, client)
	var first sync.Once
	afterScanStep(client, func(ctx context.Context) {
		first.Do(func() {
			m.stop()
			<-ctx.Done()
		})
	})
	_, err := m.List(t.Context())
	wantErr(t, err, ErrClosed)
}
