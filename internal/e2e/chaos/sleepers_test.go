//go:build integration && chaos

package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// A sleeper is a workflow that waits through the faults, for longer than the TTL of all its data. It has the options of an
// app, but its own keys and task queue, no Source, and no configs in memory. Another worker then wakes it up.
const (
	sleepersPerRound = 2
	maxSleeperTTL    = 90 * time.Second // a longer one would lengthen the round too much
)

// sleeperTTL returns a TTL of which the faults and the recovery take at most three quarters, or 0 if the round has no sleepers.
func (r *round) sleeperTTL() time.Duration {
	const furtherFault, recovery = 5 * time.Second, 15 * time.Second
	withoutSweeps := r.length + time.Duration(len(r.faults)-1)*furtherFault
	for _, i := range r.incidents {
		withoutSweeps = max(withoutSweeps, i.after+i.length)
	}
	ttl := (withoutSweeps + recovery) * 4 / 3
	if ttl > maxSleeperTTL || r.losesData() || r.hasOwnWorkload() {
		return 0
	}
	return ttl
}

// startSleepers starts the sleepers before the faults. Call wake after the faults.
func (r *round) startSleepers() (wake func()) {
	ttl := r.sleeperTTL()
	if ttl == 0 {
		return func() {}
	}
	var wakers []func()
	for _, a := range r.apps[:min(sleepersPerRound, len(r.apps))] {
		wakers = append(wakers, a.startSleeper(ttl))
	}
	return func() { each(wakers, func(wake func()) { wake() }) }
}

func (a *app) startSleeper(ttl time.Duration) (wake func()) {
	id, first := "sleeper-"+a.name, a.startNodeOfSleeper(ttl)
	ref := must(must(first.plugin.Store(bg)).Set(bg, entryOf("given")))[0]
	run := must(first.ExecuteWorkflow(bg, client.StartWorkflowOptions{ID: id, TaskQueue: id}, Sleeper, ref, text(id, 20_000)))
	hasFirstTask := func(n *node) bool {
		states, _ := must(n.plugin.Subscriber(bg)).States(bg, a.eventID(id))
		return slices.ContainsFunc(states, func(ev notifier.Event) bool { return ev.ActivityType == "FallAsleep" && ev.Final })
	}
	await("a sleeper to fall asleep", func() bool { return hasFirstTask(first) })
	wakeAt := time.Now().Add(ttl + ttl/4) // events have an eighth more

	return func() {
		sleep(time.Until(wakeAt))
		second := a.startNodeOfSleeper(ttl)
		defer second.stop()
		first.stop()
		if mayDropEvents := a.suffers("full", "nearly-full", "shard-full"); !mayDropEvents && !within(10*time.Second, func() bool { return hasFirstTask(second) }) {
			report("sleeper", a, "its events have expired")
		}
		ctx, cancel := context.WithTimeout(bg, maxRecovery)
		defer cancel()
		err := second.SignalWorkflow(ctx, id, "", "wake", nil)
		if err == nil {
			err = second.GetWorkflow(ctx, id, run.GetRunID()).Get(ctx, nil)
		}
		if err != nil {
			report("sleeper", a, "with a TTL of %v: %v", ttl, err)
		}
		logger.Info("a sleeper has ended", "workflow", id, "ttl", ttl, "error", err)
	}
}

func (a *app) startNodeOfSleeper(ttl time.Duration) *node {
	o := a.pluginOptions()
	o.Redis.Namespace += ":sleeper"
	o.Redis.TTL, o.Events.Retention, o.ExternalPayloads.TTL = ttl, ttl, ttl
	o.Redis.FixedTTL, o.Redis.Source, o.Redis.NearCacheBytes = false, nil, -1
	n := a.dialWith(o, a.addrs.Temporal)
	w := worker.New(n.Client, "sleeper-"+a.name, worker.Options{DeadlockDetectionTimeout: time.Minute})
	w.RegisterWorkflow(Sleeper)
	w.RegisterActivity(FallAsleep)
	w.RegisterActivity(WakeUp)
	check(w.Start())
	n.workers = append(n.workers, w)
	return n
}

// Sleeper has a large argument, which a replay reads.
func Sleeper(ctx workflow.Context, given temporalredis.Ref, _ string) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, 20*time.Second)
	if err := workflow.ExecuteActivity(ctx, FallAsleep).Get(ctx, nil); err != nil {
		return err
	}
	workflow.GetSignalChannel(ctx, "wake").Receive(ctx, nil)
	ctx = workflow.WithRetryPolicy(ctx, temporal.RetryPolicy{MaximumAttempts: 3})
	return workflow.ExecuteActivity(temporalredis.WithConfig(ctx, given), WakeUp).Get(ctx, nil)
}

func FallAsleep(ctx context.Context) error {
	_, err := temporalredis.SaveConfigs(ctx, entryOf("saved"))
	return errors.Join(err, must(activities.Session(ctx)).Set(ctx, "file", "17"))
}

func WakeUp(ctx context.Context) error {
	if _, err := must(activities.Store(ctx)).Get(ctx, redisstate.ID("saved")); err != nil {
		return fmt.Errorf("the saved config: %w", err)
	}
	_, err := must(activities.Session(ctx)).Get(ctx, "file")
	return err
}
