//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// withEachTimeout returns a use once for each valid combination of short timeouts, with two attempts.
func withEachTimeout(uses map[string]use, names ...string) map[string]use {
	const short = 4 * time.Second
	all := make(map[string]use)
	for _, name := range names {
		for bits := range 16 {
			ifSet := func(bit int, timeout time.Duration) time.Duration { return time.Duration(bits>>bit&1) * timeout }
			u := uses[name]
			u.call.Options = attempts(2)
			o := &u.call.Options
			o.StartToCloseTimeout, o.HeartbeatTimeout = ifSet(0, short), ifSet(1, short)
			o.ScheduleToCloseTimeout, o.ScheduleToStartTimeout = ifSet(2, 4*short), ifSet(3, 2*short)
			if o.StartToCloseTimeout+o.ScheduleToCloseTimeout > 0 {
				all[fmt.Sprintf("%s %04b", name, bits)] = u
			}
		}
	}
	return all
}

// The activities start before the worker has noticed the outage. It outlasts their timeouts, and requeues them. The test
// is not parallel to others, because a busy server would miss these timeouts.
func TestRetryWaitsInEachKindOfOutageWithAnyTimeouts(t *testing.T) {
	denied := outage{
		begin: func(t *testing.T, s *redistest.Server) {
			must(t, s.Client(t).ACLSetUser(t.Context(), userName, "-@all").Err())
		},
		end: func(t *testing.T, s *redistest.Server) {
			must(t, s.Client(t).ACLSetUser(t.Context(), userName, "+@all").Err())
		},
	}
	for name, fault := range map[string]outage{"killed": outages["killed"], "silent": outages["silent"], "denied": denied} {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t)
			server := redistest.Start(t, redistest.WithUser(userName, "on", ">"+userSecret, "~*", "&*", "+@all"))
			plugin := newPlugin(t, server.URLFor(userName, userSecret), func(o *worker.Options) { o.Pause.HoldFor = 15 * time.Second })
			encoding := temporal.NewDefaultFailureConverter(temporal.DefaultFailureConverterOptions{EncodeCommonAttributes: true})
			s := dialSetup(t, client.Options{Plugins: []client.Plugin{plugin}, FailureConverter: encoding})
			s.plugin = plugin
			u := serveUses(ctx, t, s, withEachTimeout(cacheAndLockUses(ctx, t, s), "Commit", "Acquire"))

			fault.begin(t, server)
			over := time.After(35 * time.Second)
			u.startInOutage(ctx, t)
			<-over
			fault.end(t, server)
			u.wantResults(ctx, t)
		})
	}
}

// A commit gives up on a Redis that hangs before the health monitors of a busy worker do.
func TestRetryWaitsIfRedisHasJustStartedToHang(t *testing.T) {
	t.Parallel()
	ctx, server := testContext(t), redistest.Start(t)
	s := newSetup(t, server.URL(), func(o *worker.Options) { o.LockURLs = []string{redistest.Shared(t).URL()} })
	commit := cacheAndLockUses(ctx, t, s)["Commit"].code
	hang := sync.OnceValue(func() error { return errors.Join(commit(ctx), server.Pause()) })
	u := serveUses(ctx, t, s, map[string]use{"commit": {want: retryWaits, code: func(ctx context.Context) error {
		return errors.Join(hang(), commit(ctx))
	}}})
	u.startInOutage(ctx, t)
	must(t, server.Resume())
	u.wantResults(ctx, t)
}

func TestRetryWaitsForTheLockMasters(t *testing.T) {
	t.Parallel()
	ctx, master := testContext(t), redistest.Start(t)
	s := newSetup(t, redistest.Shared(t).URL(), withoutNearCache, func(o *worker.Options) { o.LockURLs = []string{master.URL()} })
	plain := cacheAndLockUses(ctx, t, s)["Acquire"]
	withConfig := plain
	withConfig.call.Config = s.saveAnyConfig(ctx, t)
	u := serveUses(ctx, t, s, map[string]use{"plain": plain, "with a config": withConfig})
	master.Kill()
	u.startInOutage(ctx, t)
	master.MustRestart(t)
	u.wantResults(ctx, t)
}

func TestRetryWaitsForOneMasterOfACluster(t *testing.T) {
	t.Parallel()
	for name, repair := range map[string]func(t *testing.T, master, replica *redistest.Server){
		"failover": func(t *testing.T, _, replica *redistest.Server) {
			must(t, replica.ControlClient(t).Do(t.Context(), "cluster", "failover", "force").Err())
		},
		"restart": func(t *testing.T, master, _ *redistest.Server) { master.MustRestart(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cluster := testContext(t), redistest.StartCluster(t, redistest.WithConfig("cluster-require-full-coverage", "no"))
			s := newSetup(t, cluster.URL())
			commit := cacheAndLockUses(ctx, t, s)["Commit"].code
			onAllMasters := func(ctx context.Context) (err error) {
				for i := 0; i < 100 && err == nil; i++ {
					err = commit(ctx)
				}
				return err
			}
			u := serveUses(ctx, t, s, map[string]use{"commit": {want: retryWaits, code: onAllMasters}})
			master, replica, err := cluster.Owner(ctx, 0)
			must(t, err)
			must(t, replica.ControlClient(t).ConfigSet(ctx, "cluster-replica-no-failover", "yes").Err())
			master.Kill()
			u.startInOutage(ctx, t)
			<-time.After(4 * time.Second)
			repair(t, master, replica)
			u.wantResults(ctx, t)
		})
	}
}

func TestWorkerThatAloneHasLostRedisHandsARetryOn(t *testing.T) {
	t.Parallel()
	ctx, sick := testContext(t), newCuttable(t)
	sick.serve(t, sdkworker.Options{}, cacheAndLockUses(ctx, t, sick.setup)["Commit"].code)
	sick.cut(ctx, t)
	run := sick.start(ctx, t, callActivities, calls{Options: attempts(2)})
	sick.untilWaiting(ctx, t, 1)

	healthy := newSetup(t, sick.directURL)
	healthy.queue = sick.queue
	healthy.serve(t, sdkworker.Options{}, cacheAndLockUses(ctx, t, healthy)["Commit"].code)
	must(t, run.Get(ctx, nil))
}

// It is not parallel to other tests, because it keeps the server busy.
func TestRetriesOfAFanOutShareTheirLookups(t *testing.T) {
	const fanOut = 1000
	ctx, s := testContext(t), newCuttable(t)
	lookups := countRequests[*workflowservice.DescribeWorkflowExecutionRequest](t, s.setup)
	commit := cacheAndLockUses(ctx, t, s.setup)["Commit"].code
	var runs atomic.Int32
	// A commit holds a connection to the database. Without that bound, the race detector makes a thousand concurrent commits
	// so slow that they give up on Redis after 2 s, and their code runs again.
	database := make(chan struct{}, 20)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		runs.Add(1)
		database <- struct{}{}
		defer func() { <-database }()
		return commit(ctx)
	})
	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{N: fanOut, Options: compozyOptions})
	s.untilWaiting(ctx, t, fanOut)
	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
	t.Logf("%d lookups, and %d runs of the code", lookups.Load(), runs.Load())
	if runs.Load() != 2*fanOut || lookups.Load() > fanOut/10 {
		t.Errorf("want at most %d lookups, and %d runs", fanOut/10, 2*fanOut)
	}
}
