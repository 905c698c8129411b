package locking

import (
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// Redis' clock is set back by a day, and the clock of this process is right. The counter must outlive that day.
func TestRaise_lasts_while_the_clock_of_Redis_is_behind(t *testing.T) {
	t.Parallel()
	m, server := openEmbedded(t)
	highest := uint64(time.Now().UnixMicro())
	server.SetTime(time.Now().Add(-24 * time.Hour))
	must(t, m.Raise(t.Context(), "r", highest))

	server.FastForward(2 * historyTTL)
	wantHigherFence(t, acquire(t, m, "r").Fence(), highest)
}

// No data is lost here, so nobody has a reason to call Raise. Each grant has to keep the counter alive.
func TestFence_increases_after_the_clock_of_Redis_was_set_back(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]Option{"lock": aLock, "permit": WithPlaces(1)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, server := openEmbedded(t)
			release(t, acquire(t, m, "r", option))
			server.SetTime(time.Now().Add(-24 * time.Hour))
			other, err := New(dial(t, server.Addr()), quiet(Options{})) // it has not seen the earlier clock
			must(t, err)
			closeLater(t, other)
			last := acquire(t, other, "r", option)
			release(t, last)

			server.FastForward(2 * historyTTL)
			wantHigherFence(t, acquire(t, other, "r", option).Fence(), last.Fence())
		})
	}
}

// A value below the counter must not shorten the counter's TTL.
func TestRaise_to_a_lower_token_has_no_effect(t *testing.T) {
	t.Parallel()
	m, server := openEmbedded(t)
	highest := uint64(time.Now().Add(72 * time.Hour).UnixMicro())
	must(t, m.Raise(t.Context(), "r", highest))
	must(t, m.Raise(t.Context(), "r", 1))

	server.FastForward(2 * historyTTL)
	wantHigherFence(t, acquire(t, m, "r").Fence(), highest)
}

// Redis grants the lock, but the reply is lost. That grant must not shorten the counter's TTL.
func TestRaise_outlasts_a_failed_acquisition(t *testing.T) {
	t.Parallel()
	connection := new(link)
	m, server := openEmbedded(t, redistest.Hook(connection.pass))
	release(t, acquire(t, m, "r")) // loads the scripts
	highest := uint64(time.Now().Add(72 * time.Hour).UnixMicro())
	must(t, m.Raise(t.Context(), "r", highest))
	connection.set(replyLost)
	wantErr(t, <-acquireAsync(t.Context(), m, "r"), ErrUnavailable)
	connection.set(healthy)

	server.FastForward(2 * historyTTL)
	wantHigherFence(t, acquire(t, m, "r").Fence(), highest)
}

func TestRaise_gives_a_new_counter_a_TTL(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 1)
	must(t, e.raise(e.ctx(), e.keys, 1))
	if got := e.servers[0].TTL(e.keys.fence); got != historyTTL {
		t.Errorf("got the TTL %v; want %v", got, historyTTL)
	}
}

func TestFence_that_is_out_of_range_expires_as_usual(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 1)
	_, err := e.servers[0].ZAdd(e.keys.fence, maxFence, fenceMember)
	must(t, err)
	_, err = e.obtain()
	wantErr(t, err, errFenceRange)
	e.servers[0].FastForward(historyTTL)
	e.acquire()
}

// Two masters lose their data one after the other, as in a rolling restart, and then form the majority.
func TestRaise_outlasts_restarts_with_a_grant_in_between(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 3)
	must(t, e.raise(e.ctx(), e.keys, uint64(time.Now().Add(72*time.Hour).UnixMicro())))
	e.tasks.Wait()

	e.servers[0].FlushAll()
	must(t, e.servers[0].Set(e.keys.lock, "taken")) // Only the other two masters grant the lock, and they agree.
	last := e.acquire()
	e.servers[0].Del(e.keys.lock)
	e.release(last)

	e.servers[1].FlushAll()
	e.setFault(unreachable, 2)
	wantHigherFence(t, e.acquire().fence, last.fence)
}
