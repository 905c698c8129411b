package sentinel

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func TestMain(m *testing.M) { leak.Main(m) }

// fakeSentinel names the master that the test gives it.
type fakeSentinel struct {
	*miniredis.Miniredis
	master atomic.Pointer[miniredis.Miniredis]
	leads  atomic.Bool // a failover of the master that it reports
	asked  atomic.Int64
	known  [][]string   // the reply to SENTINEL SENTINELS
	listed atomic.Int64 // how often it has sent that reply
}

// answer serves the command SENTINEL.
func (s *fakeSentinel) answer(peer *server.Peer, _ string, args []string) {
	master := s.master.Load()
	switch args[0] {
	case "sentinels":
		peer.WriteLen(len(s.known))
		for _, other := range s.known {
			peer.WriteStrings(other)
		}
		s.listed.Add(1)
	case "master":
		flags := "master"
		if s.leads.Load() {
			flags += ",failover_in_progress"
		}
		peer.WriteStrings([]string{"ip", master.Host(), "port", master.Port(), "flags", flags})
	case "get-master-addr-by-name":
		peer.WriteStrings([]string{master.Host(), master.Port()})
		s.asked.Add(1)
	}
}

// deployment has three sentinels and two servers, which answer GET who with "old" and "new".
type deployment struct {
	*testing.T
	sentinels [3]*fakeSentinel
	old, new  *miniredis.Miniredis
}

func newDeployment(t *testing.T) *deployment {
	d := &deployment{T: t, old: mini.Start(t), new: mini.Start(t)}
	if err := errors.Join(d.old.Set("who", "old"), d.new.Set("who", "new")); err != nil {
		t.Fatal(err)
	}
	for i := range d.sentinels {
		d.sentinels[i] = &fakeSentinel{Miniredis: mini.Start(t)}
		d.sentinels[i].master.Store(d.old)
	}
	for _, s := range d.sentinels {
		for _, other := range d.sentinels {
			if other != s {
				s.known = append(s.known, []string{"ip", other.Host(), "port", other.Port(), "runid", "id" + other.Port()})
			}
		}
		if err := s.Server().Register("SENTINEL", s.answer); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

// clientOf returns a client whose URL names these sentinels.
func (d *deployment) clientOf(sentinels ...*fakeSentinel) *redis.Client {
	var addrs []string
	for _, s := range sentinels {
		addrs = append(addrs, s.Addr())
	}
	return d.clientAt(addrs...)
}

func (d *deployment) clientAt(addrs ...string) *redis.Client {
	master := New(Options{Name: "main", Addrs: addrs, Dial: new(net.Dialer).DialContext, Log: slog.New(slog.DiscardHandler)})
	d.Cleanup(master.Close)
	client := redisdial.NewClient(&redis.Options{Dialer: master.Dial, MaxRetries: 2, ReadTimeout: time.Minute, ContextTimeoutEnabled: true})
	d.Cleanup(func() { _ = client.Close() })
	return client
}

// who returns which server answers the client.
func (d *deployment) who(client *redis.Client) string {
	d.Helper()
	name, err := client.Get(d.Context(), "who").Result()
	if err != nil {
		d.Fatal(err)
	}
	return name
}

func (d *deployment) await(what string, reached func() bool) {
	d.Helper()
	testinfra.Eventually(d, what, reached)
}

// awaitQuestions waits until the sentinel was asked often enough that each client has acted on its present answer.
func (d *deployment) awaitQuestions(s *fakeSentinel) {
	d.Helper()
	enough := s.asked.Load() + 4
	d.await("questions to a sentinel", func() bool { return s.asked.Load() >= enough })
}

// Promise: old-master-unused
func TestClients_never_use_two_masters_at_once(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	early, late := d.sentinels[0], d.sentinels[2]
	writer := d.clientOf(early)
	d.who(writer)
	<-time.After(pollEvery / 2) // the two clients ask at different moments
	reader := d.clientOf(late)
	d.who(reader)
	d.awaitQuestions(d.sentinels[1])

	early.master.Store(d.new)
	d.sentinels[1].master.Store(d.new)
	d.await("the new master", func() bool {
		first := d.who(writer)
		second := d.who(reader)
		third := d.who(writer)
		if strings.Contains(first+second+third, "newold") {
			t.Fatalf("the clients read from %s, %s and %s; want no old after a new", first, second, third)
		}
		return second == "new"
	})
}

func TestClient_ignores_a_minority_of_the_sentinels(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	wrong := d.sentinels[0]
	wrong.master.Store(d.new)
	if got := d.who(d.clientOf(d.sentinels[:]...)); got != "old" {
		t.Errorf("got the %s master; want the one that two of three sentinels name", got)
	}
}

func TestSentinel_with_two_addresses_has_one_vote(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	client := d.clientAt(faultproxy.Start(t, d.sentinels[0].Addr()).Addr())
	d.who(client)
	d.awaitQuestions(d.sentinels[1])
	d.sentinels[1].master.Store(d.new)
	d.sentinels[2].master.Store(d.new)
	d.await("the master that two of three sentinels report", func() bool { return d.who(client) == "new" })
}

// A DNS name may lead to another sentinel now. With the peers of the previous one, that sentinel would vote twice.
func TestClient_asks_a_sentinel_for_its_peers_again_when_its_reply_changes(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	s, start := d.sentinels[0], time.Now()
	d.who(d.clientOf(s))
	d.awaitQuestions(s)
	s.master.Store(d.new)
	d.awaitQuestions(s)

	got := s.listed.Load()
	periodic := int64(time.Since(start) / discoverEvery) // 0, except on a very slow machine
	if got < 2 || got > 2+periodic {
		t.Errorf("got %d queries for the peers; want one at the start, and one after the change", got)
	}
}

func TestMajority_counts_each_sentinel_once_with_its_newest_reply(t *testing.T) {
	t.Parallel()
	right, wrong, now := view{master: "right"}, view{master: "wrong"}, time.Now()
	for name, sentinels := range map[string][]*sentinel{
		"one address hangs":     {{view: right, peers: "bc"}, {view: right, peers: "bc", askedAt: now}},
		"the peers are unknown": {{view: right, askedAt: now}, {view: right, askedAt: now}, {view: wrong}},
		"two know only the third": {
			{view: right, id: "a", peers: "c", askedAt: now}, {view: right, id: "b", peers: "c", askedAt: now}, {view: wrong, id: "c", peers: "ab"},
		},
		"a name leads to another sentinel now": {
			{view: wrong, peers: "bc", askedAt: now}, {view: right, peers: "bc", askedAt: now}, {view: right, peers: "ac", askedAt: now},
		},
	} {
		if addr, at, _ := majority(sentinels); addr != "right" || !at.Equal(now) {
			t.Errorf("%s: got the master %q at %v; want the right one at %v", name, addr, at, now)
		}
	}
}

func TestCommand_that_waits_on_the_old_master_moves_to_the_new_one(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	client := d.clientOf(d.sentinels[:]...)
	d.who(client)
	if _, err := d.new.Push("queue", "from the new master"); err != nil {
		t.Fatal(err)
	}
	for _, s := range d.sentinels {
		s.master.Store(d.new)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := client.Do(ctx, "blpop", "queue", 0).Result(); err != nil {
		t.Error(err)
	}
}

func TestWrite_during_a_failover_is_acknowledged_only_by_the_new_master(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	client := d.clientOf(d.sentinels[:]...)
	d.who(client)
	leader := d.sentinels[0]
	leader.leads.Store(true)
	d.awaitQuestions(leader)

	written := make(chan error)
	go func() { written <- client.Set(t.Context(), "saved", "1", 0).Err() }()
	d.await("the write on the old master", func() bool { return d.old.Exists("saved") })
	for _, s := range d.sentinels[1:] {
		s.master.Store(d.new)
	}
	if err := <-written; err != nil || !d.new.Exists("saved") {
		t.Errorf("got %v, and the keys %v on the new master; want the write there", err, d.new.Keys())
	}
}

func TestClient_follows_the_last_sentinel_and_then_stays_with_its_master(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	last := d.sentinels[2]
	client := d.clientOf(d.sentinels[0])
	d.who(client)
	d.awaitQuestions(last)

	d.sentinels[0].Close()
	d.sentinels[1].Close()
	last.master.Store(d.new)
	d.await("the new master", func() bool { return d.who(client) == "new" })

	last.Close()
	closed := time.Now()
	d.await("the end of the last answer's validity", func() bool {
		answering := d.who(client) // fails the test if the client gives up
		return answering == "new" && time.Since(closed) > 2*trustFor
	})
}

func TestDial_without_sentinels_needs_their_confirmation_only_after_a_failure(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	s := d.sentinels[0]
	s.known = nil
	master := New(Options{Name: "main", Addrs: []string{s.Addr()}, Dial: new(net.Dialer).DialContext, Log: slog.New(slog.DiscardHandler)})
	t.Cleanup(master.Close)
	dial := func(ctx context.Context) error {
		opened, err := master.Dial(ctx, "tcp", "")
		if err != nil {
			return err
		}
		return opened.Close()
	}
	if err := dial(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.Close()
	d.await("the loss of the sentinel", func() bool { opinion, _ := master.Opinion(); return opinion == NoSentinel })

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if ofCanceled, next := dial(canceled), dial(t.Context()); ofCanceled == nil || next != nil {
		t.Fatalf("got %v from a canceled dial, and %v from the next one; want only the first to fail", ofCanceled, next)
	}

	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	client := redisdial.NewClient(&redis.Options{Dialer: master.Dial, ReadTimeout: time.Minute})
	t.Cleanup(func() { _ = client.Close() })
	d.who(client)
	ofExpired := dial(expired)
	d.who(client)
	if next := dial(t.Context()); ofExpired == nil || next != nil {
		t.Fatalf("got %v from a late dial, and %v after a reply of the master; want only the first to fail", ofExpired, next)
	}

	d.old.Close()
	ofGone := dial(t.Context())
	if err := d.old.Restart(); err != nil {
		t.Fatal(err)
	}
	if next := dial(t.Context()); ofGone == nil || !errors.Is(next, errUnconfirmed) {
		t.Fatalf("got %v without a server, and %v with a new one; want both to fail", ofGone, next)
	}

	if err := errors.Join(s.Restart(), s.Server().Register("SENTINEL", s.answer)); err != nil {
		t.Fatal(err)
	}
	d.await("a connection to the confirmed master", func() bool { return dial(t.Context()) == nil })
}
