package locking

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// wrappedClient is a client of the application's own type, whose connections the package can neither see nor copy.
type wrappedClient struct{ redis.UniversalClient }

// A restart that the master does not notice would skip the quarantine.
func TestMaster_reads_the_uptime_for_each_grant_if_it_cannot_see_new_connections(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 1)
	client := e.masters[0].client
	e.masters[0] = e.newMaster(wrappedClient{client}, Options{})
	e.release(e.acquire())
	client.AddHook(failCommand("time", io.EOF))
	_, err := e.obtain()
	wantText(t, err, "read the uptime")
}

func TestMaster_with_a_client_that_cannot_be_copied_polls_and_renews_with_it(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 1)
	e.masters[0] = e.newMaster(wrappedClient{e.masters[0].client}, Options{})
	l, w := e.acquire(), waiter{keys: e.keys, inProcess: 1}
	_, err := e.masters[0].pop(e.ctx(), w, time.Second)
	wantErr(t, err, errCannotBlock)
	_, err = e.checkIn(e.ctx(), w, listEntry{id: "a"}, 0)
	wantErr(t, err, errCannotBlock)

	e.setFaultOfAll(unreachable)
	wantErr(t, l.renew(e.ctx(), DefaultTTL), ErrUnavailable)
	e.setFaultOfAll(healthy)
	must(t, l.renew(e.ctx(), DefaultTTL))
}

func TestWaiter_leaves_a_wake_up_that_it_cannot_use_to_the_others(t *testing.T) {
	t.Parallel()
	for name, wanted := range map[string]target{"it has a lower limit": {permits: 2}, "it wants another permit": {permits: 3, onlyPermit: 1}} {
		m, server := openEmbedded(t)
		w := waiter{target: wanted, keys: keysOf(m.space, "r", 1)}
		_, err := server.ZAdd(w.keys.queue, 3, wakeUpMember(3))
		must(t, err)
		if _, woken := m.masters.wait(t.Context(), w, time.Minute); woken || !server.Exists(w.keys.queue) {
			t.Errorf("%s: the waiter has taken the wake-up for permit 3", name)
		}
	}
}

func TestWaiters_of_a_limit_block_on_one_master_that_responds(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 3)
	silent := e.home(keysOf(e.space, "r", 1))
	silent.askedAt.Store(new(time.Now().Add(-time.Hour)))
	next := e.home(keysOf(e.space, "r", 1))
	for permit := 1; permit <= 20; permit++ {
		if home := e.home(keysOf(e.space, "r", permit)); home == silent || home != next {
			t.Fatalf("permit %d has the silent master, or another one than permit 1", permit)
		}
	}
}

func TestClose_closes_the_clients_that_the_Manager_has_created(t *testing.T) {
	t.Parallel()
	m, _ := openEmbedded(t)
	must(t, m.Close(t.Context()))
	only := m.masters.(*quorum).masters[0]
	for _, own := range []redis.UniversalClient{only.waiting, only.renewer.spare} {
		testinfra.Eventually(t, "the client is closed", func() bool { return errors.Is(own.Ping(t.Context()).Err(), redis.ErrClosed) })
	}
	must(t, only.client.Ping(t.Context()).Err())
}
