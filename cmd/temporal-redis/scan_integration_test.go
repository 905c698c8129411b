//go:build integration

package main

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/locking"
)

// largeRedis is a distant Redis with many keys. A worker reports waiters for the full limit "busy" and the lock
// "contended". Nobody reports the limit "asleep" and the lock "quiet".
type largeRedis struct {
	t       *testing.T
	server  *redistest.Server
	control *redis.Client
	proxy   *faultproxy.Proxy
	locks   *locking.Manager
}

func newLargeRedis(t *testing.T, otherKeys int, roundTrip time.Duration) *largeRedis {
	t.Helper()
	server := redistest.Start(t, documentedUser(t, "viewer"), documentedUser(t, "oncall"), documentedUser(t, "worker"))
	r := &largeRedis{t: t, server: server, control: server.ControlClient(t), proxy: faultproxy.Start(t, server.Addr())}
	r.proxy.Delay(roundTrip / 2)
	const keysPerScript, fill = 10_000, "for i = ARGV[1], ARGV[2] do redis.call('SET', 'other:' .. i, '') end return 1"
	for first := 1; first <= otherKeys; first += keysPerScript {
		must(t, r.control.Eval(t.Context(), fill, nil, first, first+keysPerScript-1).Err())
	}

	quiet := slog.New(slog.DiscardHandler)
	space, err := keys.NewSpace(keys.NamespaceFor("default"), "")
	must(t, err)
	r.locks, err = locking.New(r.control, locking.Options{
		Namespace: space.Namespace(), TTL: time.Hour, RenewEvery: 20 * time.Minute, Logger: quiet, Registerer: prometheus.NewRegistry(),
	})
	must(t, err)
	t.Cleanup(func() { _ = r.locks.Close(context.Background()) })
	r.acquire("busy", locking.WithPlaces(1), locking.WithHighestPlace(1))
	r.acquire("asleep", locking.WithPlaces(5), locking.WithHighestPlace(5))
	r.acquire("contended")
	r.acquire("quiet")

	view := limits.NewView(r.control, space, "worker", quiet)
	t.Cleanup(func() { _ = view.Close(context.Background()) })
	busy := limits.ID{Kind: limits.Named, Name: "busy"}
	view.State(busy, limits.Values{Concurrency: 1})
	view.Reporter().CountWaiter(busy, "a", time.Now())
	view.Reporter().CountWaiter(limits.ID{Kind: limits.Lock, Name: "contended"}, "b", time.Now())
	testinfra.Eventually(t, "the worker has reported", func() bool {
		listed, _ := limitadmin.NewAdmin(r.control, space).List(t.Context())
		return len(listed) == 2
	})
	return r
}

func (r *largeRedis) acquire(name string, opts ...locking.Option) {
	r.t.Helper()
	_, err := r.locks.Acquire(r.t.Context(), name, opts...)
	must(r.t, err)
}

func (r *largeRedis) env(user string) map[string]string {
	return map[string]string{"REDIS_URL": strings.Replace(r.server.URLFor(user, "SECRET"), r.server.Addr(), r.proxy.Addr(), 1)}
}

// scanSteps returns the number of SCAN commands so far.
func (r *largeRedis) scanSteps() (steps int) {
	stats := r.control.InfoMap(r.t.Context(), "commandstats")
	must(r.t, stats.Err())
	_, _ = fmt.Sscanf(stats.Item("Commandstats", "cmdstat_scan"), "calls=%d", &steps)
	return steps
}

func TestCommands_scan_at_most_once_and_not_for_a_name_in_use(t *testing.T) {
	t.Parallel()
	const stepsPerScan = 10
	r := newLargeRedis(t, 10_000, 0)
	for _, c := range []struct {
		command, want string
		scans         int
	}{
		{command: "limits", want: "asleep", scans: 1},
		{command: "locks", want: "quiet", scans: 1},
		{command: "limits set busy 2", want: "1/2"},
		{command: "limits pause asleep", want: "1/5"},
		{command: "limits resume asleep", want: "1/5"},
		{command: "limits reset busy", want: "1/1"},
		{command: "limits pause typo", want: "no worker uses typo", scans: 1},
		{command: "locks release quiet --yes", want: "released quiet"},
		{command: "locks release asleep --yes", want: "add --permit"},
		{command: "locks release busy --permit 1 --yes", want: "released busy"},
		{command: "locks release typo --yes", want: "nobody holds", scans: 1},
	} {
		before := r.scanSteps()
		_, out, errs := runCLI(t, r.env("oncall"), strings.Fields(c.command)...)
		if scans := (r.scanSteps() - before) / stepsPerScan; scans != c.scans || !strings.Contains(out+errs, c.want) {
			t.Errorf("%s: got %q after %d scans; want %q after %d", c.command, out+errs, scans, c.want, c.scans)
		}
	}
}
