package locking

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/server"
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
	only := m.masters.(*quorum).masters[0]
	waiting, err := only.waiting.For(t.Context(), "key")
	must(t, err)
	spare, err := only.renewer.spare.For(t.Context(), "key")
	must(t, err)
	must(t, m.Close(t.Context()))
	for _, own := range []redis.UniversalClient{waiting, spare} {
		testinfra.Eventually(t, "the client is closed", func() bool { return errors.Is(own.Ping(t.Context()).Err(), redis.ErrClosed) })
	}
	must(t, only.client.Ping(t.Context()).Err())
}

func TestMaster_notices_that_the_clock_of_Redis_was_set(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 1)
	e.release(e.acquire())
	ahead := time.Now().Add(time.Hour).Truncate(time.Second)
	e.servers[0].SetTime(ahead)
	cached := e.masters[0].process.Load()
	cached.at = cached.at.add(-infoEvery)
	e.release(e.acquire())
	if got := time.UnixMicro(int64(e.latestClock())); got.Before(ahead) {
		t.Errorf("got the clock %v for fencing tokens; want at least %v", got, ahead)
	}
}

func TestMaster_that_is_a_Cluster_quarantines_only_the_locks_of_a_restarted_node(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 2)
	const slotsEach = 8192
	var slots []redis.ClusterSlot
	for i, uptime := range []string{"1", "86400"} {
		e.servers[i].Server().SetPreHook(func(c *server.Peer, command string, _ ...string) bool {
			if command == "INFO" {
				c.WriteBulk("# Server\r\nuptime_in_seconds:" + uptime + "\r\n")
			}
			return command == "INFO"
		})
		nodes := []redis.ClusterNode{{Addr: e.servers[i].Addr()}}
		slots = append(slots, redis.ClusterSlot{Start: i * slotsEach, End: (i+1)*slotsEach - 1, Nodes: nodes})
	}
	cluster := redis.NewClusterClient(&redis.ClusterOptions{
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil },
	})
	t.Cleanup(func() { _ = cluster.Close() })
	e.masters = []*master{e.newMaster(cluster, Options{Quarantine: time.Hour})}

	for resource := range 16 { // a command without a key may reach the right node by chance
		e.keys = keysOf(e.space, strconv.Itoa(resource), noPermit)
		node, err := cluster.MasterForKey(t.Context(), e.keys.lock)
		must(t, err)
		hasRestarted := strings.HasSuffix(node.Options().Addr, ":"+e.servers[0].Port())
		_, err = e.obtain()
		if _, isRefusal := errors.AsType[*refusal](err); isRefusal != hasRestarted || (err != nil && !isRefusal) {
			t.Errorf("resource %d: got %v; want a refusal: %t", resource, err, hasRestarted)
		}
	}
}

func TestMaster_that_replies_with_an_error_is_not_silent(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 3)
	home := e.home(e.keys)
	e.setFault(refusing, slices.Index(e.masters, home))
	e.acquire()
	home.maxSilence = time.Nanosecond
	if e.home(e.keys) != home {
		t.Error("the waiters have moved to another master")
	}
}
