package redisstate

import (
	"context"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// limitedLink makes lookups time out as go-redis reports it: the values that have arrived stay, and all commands get the
// error.
type limitedLink struct {
	arrives  func(position int, key string) bool // nil means that everything does
	timeouts int
}

func (l *limitedLink) send(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
	const commandsPerID = 4
	err := send(ctx, cmds)
	if l.arrives == nil || len(cmds) < commandsPerID || cmds[0].Name() != "set" {
		return err
	}
	hasTimedOut := false
	for i, cmd := range cmds {
		if get, isGet := cmd.(*redis.StringCmd); isGet && !l.arrives(i/commandsPerID, cmd.Args()[1].(string)) {
			get.SetVal("")
			hasTimedOut = true
		}
	}
	if !hasTimedOut {
		return err
	}
	l.timeouts++
	for _, cmd := range cmds {
		cmd.SetErr(os.ErrDeadlineExceeded)
	}
	return os.ErrDeadlineExceeded
}

// filledCache returns a cache that has n states, whose ids are their numbers, and the count of its further loads.
func filledCache(t *testing.T, link *limitedLink, n int) (c *Cache[string], ids []string, loads *atomic.Int32) {
	t.Helper()
	client := newClient(t, newServer(t))
	client.AddHook(redistest.OnPipeline(link.send))
	loads = new(atomic.Int32)
	c, err := NewCache(client, CacheOptions[string]{Kind: "row", Load: func(_ context.Context, id string) (string, error) {
		loads.Add(1)
		return id, nil
	}}, quiet())
	must(t, err)
	c.engine.Wait = time.Minute // a busy machine is not an outage
	for i := range n {
		ids = append(ids, strconv.Itoa(i))
	}
	must(t, errorOf(c.GetMany(t.Context(), ids...)))
	loads.Store(0)
	return c, ids, loads
}

func TestCache_GetMany_gets_hits_for_more_than_one_request_can_carry(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ ids, inTime, maxTimeouts int }{{ids: 1100, inTime: 1000}, {ids: 100, inTime: 30, maxTimeouts: 3}} {
		var link limitedLink
		c, ids, loads := filledCache(t, &link, test.ids)
		link.arrives = func(position int, _ string) bool { return position < test.inTime }

		got, err := c.GetMany(t.Context(), ids...)
		if err != nil || len(got) != len(ids) || slices.ContainsFunc(ids, func(id string) bool { return got[id] != id }) {
			t.Errorf("%+v: got %d states, %v; want each under its id", test, len(got), err)
		}
		if loads.Load() != 0 || link.timeouts > test.maxTimeouts {
			t.Errorf("%+v: got %d loads and %d timeouts", test, loads.Load(), link.timeouts)
		}
	}
}

func TestCache_GetMany_asks_for_fewer_states_if_they_are_large(t *testing.T) {
	t.Parallel()
	server, large := newServer(t), strings.Repeat("x", 200<<10)
	var ids []string
	for i := range 40 {
		ids = append(ids, strconv.Itoa(i))
	}
	for _, process := range []string{"loads them", "finds them"} {
		client, most := newClient(t, server), 0
		client.AddHook(redistest.OnPipeline((&limitedLink{arrives: func(position int, _ string) bool {
			most = max(most, position+1)
			return true
		}}).send))
		c, err := NewCache(client, CacheOptions[string]{Kind: "row", Load: func(context.Context, string) (string, error) { return large, nil }}, quiet())
		must(t, err)
		c.engine.Wait = time.Minute // a busy machine is not an outage
		if got, err := c.GetMany(t.Context(), ids...); len(got) != len(ids) || err != nil || most > 16 {
			t.Errorf("a process that %s: got %d states, %v, and a request for %d; want all, and at most 16", process, len(got), err, most)
		}
	}
}

func TestCache_loads_only_the_state_that_is_too_slow_to_read(t *testing.T) {
	t.Parallel()
	var link limitedLink
	c, ids, loads := filledCache(t, &link, 10)
	link.arrives = func(_ int, key string) bool { return !strings.HasSuffix(key, "state:row:{3}") }
	if got, err := c.GetMany(t.Context(), ids...); len(got) != len(ids) || err != nil || loads.Load() != 1 {
		t.Errorf("got %v, %v after %d loads; want all states after one", got, err, loads.Load())
	}
}

func TestCache_GetMany_retries_only_the_ids_of_a_silent_master(t *testing.T) {
	t.Parallel()
	var link limitedLink
	c, ids, _ := filledCache(t, &link, 100)
	var sizes []int // of the requests
	link.arrives = func(position int, key string) bool {
		sizes = append(sizes[:min(len(sizes), link.timeouts)], position+1)
		return !strings.HasSuffix(key, "7}")
	}
	if got, err := c.GetMany(t.Context(), ids...); len(got) != len(ids) || err != nil {
		t.Errorf("got %d states, %v; want all", len(got), err)
	}
	if len(sizes) < 2 || sizes[1] != 10 {
		t.Errorf("got requests for %v ids; want the second for the 10 without a reply", sizes)
	}
}

// go-redis leaves the other commands alone if it gives up on a master before the deadline.
func TestCache_GetMany_gets_the_hits_of_the_masters_that_respond(t *testing.T) {
	t.Parallel()
	c, ids, loads := filledCache(t, new(limitedLink), 30)
	c.engine.Client.AddHook(redistest.OnPipeline(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		_ = send(ctx, cmds)
		for _, cmd := range cmds {
			if strings.HasSuffix(cmd.Args()[1].(string), "7}") {
				cmd.SetErr(io.EOF)
			}
		}
		return io.EOF
	}))
	if got, err := c.GetMany(t.Context(), ids...); len(got) != len(ids) || err != nil || loads.Load() != 3 {
		t.Errorf("got %d states, %v after %d loads; want all after 3", len(got), err, loads.Load())
	}
}

func TestCache_skips_Redis_after_it_could_not_store_a_small_state(t *testing.T) {
	t.Parallel()
	client, requests := newClientAt(t, unusedAddress(t)), 0
	client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if cmds[0].Name() == "set" { // a lookup or a store, and not a check of the memory
			requests++
		}
		if len(cmds) == 1 {
			return os.ErrDeadlineExceeded
		}
		return alwaysStale(ctx, cmds, send)
	}))
	for size, want := range map[int]int{1: 2, 300 << 10: 4} {
		synctest.Test(t, func(t *testing.T) {
			load := func(context.Context, string) (string, error) { return strings.Repeat("x", size), nil }
			c, err := NewCache(client, CacheOptions[string]{Kind: "row", Load: load}, quiet())
			must(t, err)
			requests = 0
			for range 2 {
				must(t, errorOf(c.Get(t.Context(), "a")))
			}
			if requests != want {
				t.Errorf("two reads of %d bytes have sent %d requests; want %d", size, requests, want)
			}
		})
	}
}
