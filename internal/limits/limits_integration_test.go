//go:build integration

package limits_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

const testTimeout = 30 * time.Second

var (
	queue = limits.ID{Kind: limits.Queue, Name: "provider: {€}"}
	named = limits.ID{Kind: limits.Named, Name: queue.Name}
	// base has a token a second, so that tokens read as seconds.
	base = limits.Values{Concurrency: 20, TokensPerMinute: 60}
	alex = limitadmin.Change{By: "alex"}
)

// fleet is the processes of one namespace.
type fleet struct {
	*testing.T
	client redis.UniversalClient
	space  keys.Space
	admin  *limitadmin.Admin
}

func newFleet(t *testing.T, client redis.UniversalClient) fleet {
	space, _ := keys.NewSpace("temporal-redis:"+rand.Text(), "")
	return fleet{T: t, client: client, space: space, admin: limitadmin.NewAdmin(client, space)}
}

func connect(t *testing.T, options *redis.Options) *redis.Client {
	client := redis.NewClient(options)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func connectAs(t *testing.T, server *redistest.Server, user string) *redis.Client {
	options := server.Options()
	options.Username, options.Password = user, "secret"
	return connect(t, options)
}

func onEachDeployment(t *testing.T, test func(fleet)) {
	t.Parallel()
	clients := map[string]func(*testing.T) redis.UniversalClient{
		"server": func(t *testing.T) redis.UniversalClient { return redistest.Shared(t).Client(t) },
		"cluster": func(t *testing.T) redis.UniversalClient {
			seed := redistest.SharedCluster(t).Nodes()[0].Addr()
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{seed}, ContextTimeoutEnabled: true})
			t.Cleanup(func() { _ = client.Close() })
			return client
		},
		"embedded": func(t *testing.T) redis.UniversalClient {
			return connect(t, &redis.Options{Addr: miniredis.RunT(t).Addr()})
		},
	}
	for name, client := range clients {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newFleet(t, client(t)))
		})
	}
}

func (f fleet) view() *limits.View { return f.viewOn(f.client, slog.New(slog.DiscardHandler)) }

func (f fleet) viewOn(client redis.UniversalClient, log *slog.Logger) *limits.View {
	v := limits.NewView(client, f.space, "worker", log)
	f.Cleanup(func() { f.must(v.Close(context.Background())) })
	return v
}

func (f fleet) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f fleet) read(v *limits.View, id limits.ID) limits.State {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), testTimeout)
	defer cancel()
	state, err := v.Read(ctx, id, base)
	f.must(err)
	return state
}

// await waits for a state, and relies on State.Changed for that.
func (f fleet) await(v *limits.View, id limits.ID, reason limits.Reason, concurrency int) limits.State {
	f.Helper()
	timeout := time.After(testTimeout)
	for {
		state := v.State(id, base)
		if state.Reason == reason && state.Concurrency == concurrency {
			return state
		}
		select {
		case <-state.Changed:
		case <-timeout:
			f.Fatalf("got %+v; want the reason %q and a concurrency of %d", state, reason, concurrency)
		}
	}
}

// awaitStatus polls List until it has a status of id that matches.
func (f fleet) awaitStatus(id limits.ID, matches func(limitadmin.Status) bool) limitadmin.Status {
	f.Helper()
	var all []limitadmin.Status
	found := -1
	testinfra.Eventually(f, "a status matches", func() bool {
		var err error
		all, err = f.admin.List(f.Context())
		f.must(err)
		found = slices.IndexFunc(all, func(s limitadmin.Status) bool { return s.ID == id && matches(s) })
		return found >= 0
	}, func() string { return fmt.Sprintf("got %+v", all) })
	return all[found]
}

// wantWait allows for a test that takes up to 20 s.
func (f fleet) wantWait(s limits.State, reason limits.Reason, want time.Duration) {
	f.Helper()
	if got := time.Until(s.NotBefore); s.Reason != reason || got > want+time.Second || got < want-20*time.Second {
		f.Errorf("got %q for %v; want %q for %v", s.Reason, got, reason, want)
	}
}

func TestOverride_reaches_a_running_worker_and_ends_by_reset_or_time(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		v := f.view()
		f.await(v, named, limits.Open, 20)
		f.must(f.admin.Set(f.Context(), named, limits.Values{Concurrency: 5}, alex))
		if s := f.await(v, named, limits.Open, 5); s.Highest != 20 {
			f.Errorf("got the highest permit %d; want 20", s.Highest)
		}
		if s := f.read(v, queue); s.Concurrency != 20 {
			f.Errorf("got %d for the queue of the same name; want 20", s.Concurrency)
		}

		f.must(f.admin.Set(f.Context(), named, limits.Values{Concurrency: 50}, alex))
		f.await(v, named, limits.Open, 50)
		if had, err := f.admin.Reset(f.Context(), named); !had || err != nil {
			f.Fatalf("got %v, %v; want true", had, err)
		}
		if s := f.await(v, named, limits.Open, 20); s.Highest != 50 {
			f.Errorf("got the highest permit %d; want 50, which may still be held", s.Highest)
		}

		f.must(f.admin.Set(f.Context(), named, limits.Values{Concurrency: 1}, limitadmin.Change{By: "alex", For: 5 * time.Second}))
		f.await(v, named, limits.Open, 1)
		f.await(v, named, limits.Open, 20)
	})
}

func TestView_misses_no_pause_at_the_first_use_of_a_name(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		f.must(f.admin.Pause(f.Context(), named, alex))
		spender := f.view()
		spender.Spend(queue.Name, base, 110)
		f.must(spender.Close(f.Context()))

		v := f.view()
		if s := f.read(v, named); s.Reason != limits.Paused || !s.NotBefore.IsZero() {
			f.Errorf("got %+v; want a pause without an end", s)
		}
		f.wantWait(f.read(v, queue), limits.Budget, 100*time.Second)
	})
}

func TestLimit_waits_for_the_longest_of_its_backoff_token_debt_and_pause(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		a, b := f.view(), f.view()
		a.Backoff(queue, 5*time.Minute)
		f.await(b, queue, limits.Backoff, 20)
		b.Backoff(queue, time.Second) // shortens nothing
		b.Spend(queue.Name, base, 610)
		f.wantWait(f.await(a, queue, limits.Budget, 20), limits.Budget, 10*time.Minute)

		f.must(f.admin.Pause(f.Context(), queue, limitadmin.Change{By: "alex", For: 2 * time.Hour}))
		f.wantWait(f.await(a, queue, limits.Paused, 20), limits.Paused, 2*time.Hour)
		_, err := f.admin.Reset(f.Context(), queue)
		f.must(err)
		f.wantWait(f.await(a, queue, limits.Budget, 20), limits.Budget, 10*time.Minute)

		a.Spend(queue.Name, base, -10_000)
		f.wantWait(f.await(b, queue, limits.Backoff, 20), limits.Backoff, 5*time.Minute)
		if left := f.awaitStatus(queue, func(s limitadmin.Status) bool { return len(s.Workers) > 0 }).TokensLeft; left != 10 {
			f.Errorf("got %d tokens after a large refund; want the burst of 10", left)
		}
	})
}

func TestHuge_Spend_or_Backoff_blocks_a_limit_for_at_most_an_hour(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		for range 2 {
			v := f.view()
			v.Spend(queue.Name, base, math.MaxInt)
			v.Spend(queue.Name, base, math.MaxInt)
			v.Backoff(named, math.MaxInt64)
			f.must(v.Close(f.Context()))
		}
		f.wantWait(f.read(f.view(), queue), limits.Budget, time.Hour)
		f.wantWait(f.read(f.view(), named), limits.Backoff, time.Hour)
	})
}

func TestSpend_uses_the_rate_of_an_override(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	f.must(f.admin.Set(f.Context(), queue, limits.Values{TokensPerMinute: 6}, alex))
	v := f.view()
	f.read(v, queue)
	v.Spend(queue.Name, limits.Values{Concurrency: 20}, 61)
	f.wantWait(v.State(queue, base), limits.Budget, 10*time.Minute)
}

func TestSpend_is_charged_once_though_replies_are_lost(t *testing.T) {
	t.Parallel()
	server := redistest.Shared(t)
	f := newFleet(t, server.Client(t))
	client, losesReplies := server.Client(t), new(atomic.Bool)
	client.AddHook(redistest.OnCommand(func(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
		err := send(ctx, cmd)
		if losesReplies.Load() {
			return io.EOF
		}
		return err
	}))
	v := f.viewOn(client, slog.New(slog.DiscardHandler))
	f.read(v, queue)

	losesReplies.Store(true)
	v.Spend(queue.Name, base, 310)
	f.await(f.view(), queue, limits.Budget, 20)
	f.await(v, queue, limits.Unavailable, 20)
	v.Spend(queue.Name, base, 100)
	v.Spend(queue.Name, base, 200)
	v.Backoff(named, time.Minute)
	losesReplies.Store(false)
	f.await(v, queue, limits.Budget, 20)
	f.must(v.Close(f.Context()))
	f.wantWait(f.read(f.view(), queue), limits.Budget, 10*time.Minute)
	f.wantWait(f.read(f.view(), named), limits.Backoff, time.Minute)
}

func TestView_uses_the_values_of_the_code_if_redis_loses_or_garbles_the_overrides(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	v, key := f.view(), f.space.LimitOverrides()
	for _, damage := range [][]any{{"ping"}, {"set", key, "not what it should be"}, {"lpush", key, "x"}} {
		f.must(f.admin.Set(f.Context(), named, limits.Values{Concurrency: 5}, alex))
		f.await(v, named, limits.Open, 5)
		f.must(f.client.Del(f.Context(), key).Err())
		f.must(f.client.Do(f.Context(), damage...).Err())
		f.await(v, named, limits.Open, 20)
	}
}

func TestList_shows_workers_overrides_and_requeued_waiters(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		a, b := f.view(), f.view()
		f.read(a, named)
		b.State(named, limits.Values{Concurrency: 30})
		a.Reporter().CountWaiter(named, "requeued", time.Now().Add(-time.Hour))(time.Minute)
		a.Reporter().CountWaiter(named, "returned", time.Now())(time.Minute)
		a.Reporter().CountWaiter(named, "returned", time.Now())
		a.Reporter().CountWaiter(named, "started", time.Now())(0)
		b.Reporter().CountWaiter(named, "waiting", time.Now())
		f.awaitStatus(named, func(s limitadmin.Status) bool { return len(s.Workers) == 2 && s.Waiters == 3 })

		f.must(f.admin.Set(f.Context(), named, limits.Values{Concurrency: 5}, limitadmin.Change{By: "alex", For: time.Hour}))
		if s := f.await(a, named, limits.Open, 5); s.Highest != 30 {
			f.Errorf("got the highest permit %d; want 30, as in the other worker's code", s.Highest)
		}
		f.must(b.Close(f.Context()))
		s := f.awaitStatus(named, func(s limitadmin.Status) bool { return len(s.Workers) == 1 && s.Workers[0].Uses.Concurrency == 5 })
		if s.Base.Concurrency != 20 || s.Effective.Concurrency != 5 || s.Waiters != 2 || s.OldestWait.Round(time.Minute) != time.Hour {
			f.Errorf("got %+v; want 5 instead of 20, and 2 waiters of which one has waited an hour", s)
		}
		if o := s.Concurrency; o.By != "alex" || o.Until.Sub(o.At) != time.Hour || s.Pause != nil {
			f.Errorf("got %+v; want alex's override for an hour", o)
		}
	})
}

func TestView_forgets_unused_names_and_then_starts_again(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	v := f.view()
	for i := range 5000 {
		f.read(v, limits.ID{Kind: limits.Named, Name: fmt.Sprint(i)})
	}
	if keyCount, args := v.RequestSize(); keyCount != 4 || args != 7 {
		t.Errorf("got %d keys and %d arguments; want a request that does not grow with the names", keyCount, args)
	}

	if inUse := v.ReviewAfterIdleness(); inUse {
		t.Fatal("names are left after a minute without use")
	}
	testinfra.Eventually(t, "the view has stopped reading Redis", func() bool { return !v.IsFresh() })
	f.must(f.admin.Pause(f.Context(), named, alex))
	if s := f.read(v, named); s.Reason != limits.Paused {
		t.Errorf("got %+v; want the pause", s)
	}
}

func TestAdmin_loses_no_concurrent_change(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	var operators sync.WaitGroup
	for i := range 10 {
		operators.Go(func() {
			if err := f.admin.Pause(f.Context(), limits.ID{Kind: limits.Named, Name: fmt.Sprint(i)}, alex); err != nil {
				t.Error(err)
			}
		})
	}
	operators.Wait()
	if all, err := f.admin.List(f.Context()); len(all) != 10 {
		t.Errorf("got %d limits and %v; want 10", len(all), err)
	}
}

func TestAdmin_rejects_bad_arguments_without_redis(t *testing.T) {
	t.Parallel()
	admin, ctx, one := limitadmin.NewAdmin(nil, keys.Space{}), t.Context(), limits.Values{Concurrency: 1}
	for want, err := range map[string]error{
		"pause the limit":   admin.Set(ctx, queue, limits.Values{}, alex),
		"use 1 to 10000":    admin.Set(ctx, queue, limits.Values{Concurrency: -1}, alex),
		"only the limit of": admin.Set(ctx, named, limits.Values{TokensPerMinute: 1}, alex),
		"name is empty":     admin.Set(ctx, limits.ID{Kind: limits.Named}, one, alex),
		"is no limit":       admin.Pause(ctx, limits.ID{Kind: limits.Lock, Name: "x"}, alex),
		"the duration":      admin.Pause(ctx, named, limitadmin.Change{By: "alex", For: -1}),
	} {
		if !errors.Is(err, limitadmin.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v; want ErrInvalid with %q", err, want)
		}
	}
}

func TestACL(t *testing.T) {
	t.Parallel()
	user := func(name, rules string) redistest.Option {
		return redistest.WithUser(name, strings.Fields("on >secret resetkeys resetchannels "+rules)...)
	}
	// The rule for processes that store configs, as in the manual.
	const saver = "~temporal-redis:* -@all +ping +get +getrange +set +pexpire +pttl +exists +del +zadd +zrem +zscan " +
		"+zrangebyscore +zremrangebyscore +scan +multi +exec +watch +unwatch"
	server := redistest.Start(t,
		user("worker", saver+" +eval +evalsha +time"),
		user("noscripts", saver),
		user("watcher", "%R~temporal-redis:* +@all -@admin -@dangerous"))

	t.Run("a short rule of a worker is enough", func(t *testing.T) {
		f := newFleet(t, connectAs(t, server, "worker"))
		f.must(f.admin.Set(f.Context(), queue, limits.Values{Concurrency: 5}, alex))
		f.view().Backoff(queue, time.Minute)
		f.await(f.view(), queue, limits.Backoff, 5)
		f.awaitStatus(queue, func(s limitadmin.Status) bool { return len(s.Workers) > 0 })
	})
	t.Run("a worker without scripts continues alone", func(t *testing.T) {
		f := newFleet(t, connectAs(t, server, "noscripts"))
		var log telemetrytest.Log
		v := f.viewOn(f.client, slog.New(slog.NewTextHandler(&log, nil)))
		f.await(v, queue, limits.Open, 20)
		v.Spend(queue.Name, base, 70)
		f.wantWait(v.State(queue, base), limits.Budget, time.Minute)
		if !strings.Contains(log.String(), "ignores overrides") {
			t.Errorf("got the log %q; want a warning", log.String())
		}
	})
	t.Run("a watcher lists and changes nothing", func(t *testing.T) {
		f := newFleet(t, connectAs(t, server, "worker"))
		f.must(f.admin.Pause(f.Context(), queue, alex))
		f.admin = limitadmin.NewAdmin(connectAs(t, server, "watcher"), f.space)
		_, err := f.admin.Reset(f.Context(), queue)
		for _, err := range []error{err, f.admin.Set(f.Context(), queue, base, alex)} {
			if !errors.Is(err, rediserr.ErrDenied) {
				t.Errorf("got %v; want ErrDenied", err)
			}
		}
		f.awaitStatus(queue, func(s limitadmin.Status) bool { return s.Pause != nil && s.Concurrency == nil })
	})
}

func TestQueues_of_one_process_have_separate_budgets(t *testing.T) {
	onEachDeployment(t, func(f fleet) {
		spent := map[string]int{"chat": 600, "batch": 1800}
		spender := f.view()
		for name := range spent {
			f.read(spender, limits.ID{Kind: limits.Queue, Name: name})
		}
		for name, tokens := range spent {
			spender.Spend(name, base, tokens)
		}
		for name, tokens := range spent {
			got := f.await(f.view(), limits.ID{Kind: limits.Queue, Name: name}, limits.Budget, base.Concurrency)
			f.wantWait(got, limits.Budget, time.Duration(tokens)*time.Second-limits.Burst)
		}
	})
}
