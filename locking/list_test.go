package locking

import (
	"cmp"
	"context"
	"io"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestList_fails_if_it_cannot_read_a_lock(t *testing.T) {
	t.Parallel()
	m, _ := openEmbedded(t, failCommand("pttl", io.EOF))
	acquire(t, m, "r")
	_, err := m.List(t.Context())
	wantErr(t, err, ErrUnavailable)
}

func TestList_omits_a_lock_that_is_released_after_the_scan_has_found_it(t *testing.T) {
	t.Parallel()
	var lease *Lease
	m, _ := openEmbedded(t, redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		err := send(ctx, cmds)
		if cmds[0].Name() == "scan" {
			return cmp.Or(err, lease.Release(ctx))
		}
		return err
	}))
	lease = acquire(t, m, "r")
	if held, err := m.List(t.Context()); len(held) != 0 || err != nil {
		t.Errorf("got %+v, %v; want no lock", held, err)
	}
}

func TestList_describes_the_holder_that_most_masters_have(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 3)
	stale := newToken() + holder{By: "stale", At: 1}.text()
	valid := newToken() + holder{By: holdHolder, At: 2, Hold: &hold.Run{RunID: "run"}}.text()
	for i, value := range []string{stale, valid, valid} {
		must(t, e.servers[i].Set(e.keys.lock, value))
	}
	held, err := e.list(t.Context(), e.space)
	if err != nil || len(held) != 1 || held[0].Holder != holdHolder || held[0].RunID != "run" || held[0].Masters != 2 {
		t.Fatalf("got %+v, %v; want the hold of the run, on two masters", held, err)
	}
	if held[0].Waiters != -1 {
		t.Errorf("got %d waiters; want -1, because the embedded server has no CLIENT LIST", held[0].Waiters)
	}
}

func TestList_does_not_take_a_lost_connection_for_a_denial_of_CLIENT_LIST(t *testing.T) {
	t.Parallel()
	m, _ := openEmbedded(t, redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if cmds[0].Name() == "client" && cmds[0].Args()[1] == "list" {
			return io.EOF
		}
		return send(ctx, cmds)
	}))
	acquire(t, m, "r")
	if held, err := m.List(t.Context()); err != nil || len(held) != 1 || held[0].Waiters != 0 {
		t.Errorf("got %+v, %v; want one lock with 0 waiters", held, err)
	}
}

// emptyServer replies to SCAN after a delay.
type emptyServer struct {
	redis.UniversalClient
	delay time.Duration
}

func (s emptyServer) Scan(context.Context, uint64, string, int64) *redis.ScanCmd {
	pause(s.delay)
	return redis.NewScanCmdResult(nil, 0, nil)
}

func TestKeyScan_is_long_if_any_server_was_slow(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		scan := keyScan{space: m.space}
		must(t, scan.addServer(t.Context(), emptyServer{delay: longScan}))
		must(t, scan.addServer(t.Context(), emptyServer{}))
		if !scan.wasLong {
			t.Error("the scan counts as short, so List would not read the locks again")
		}
	})
}

func TestWaitersIn_counts_the_blocked_connections_of_our_database(t *testing.T) {
	t.Parallel()
	name := waiterName("queue")
	for server, test := range map[string]struct {
		fields, ours string
		want         int
	}{
		"Redis":                      {fields: "flags=b db=1 sub=0", ours: "1", want: 3},
		"Redis, another database":    {fields: "flags=b db=10 sub=0", ours: "1"},
		"Valkey":                     {fields: "flags=b capa= db=1 sub=0", ours: "1", want: 3},
		"Valkey, another database":   {fields: "flags=b capa= db=0 sub=0", ours: "1"},
		"our database is unknown":    {fields: "flags=b db=1 sub=0", want: 3},
		"the server has no database": {fields: "flags=b", ours: "1", want: 3},
	} {
		clients := "id=1 name=" + name + "*3 age=0 " + test.fields + "\nid=2 name=" + name + " age=0 flags=N db=7 sub=0\n"
		if got := waitersIn(clients, test.ours)[name]; got != test.want {
			t.Errorf("%s: got %d waiters; want %d", server, got, test.want)
		}
	}
}
