package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/private"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// closedHolds returns the ids of the runs that have closed and still have a hold, if the flags name a Temporal server.
// With an error, it returns those that it has found.
func (c *locksCommand) closedHolds(ctx context.Context, s streams, env lookup, held []locking.Held) (closed map[string]bool, _ error) {
	highest := highestHolds(held)
	if len(highest) == 0 || (c.temporalAddress == "" && c.temporalProfile == "") {
		return nil, nil
	}
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	options, err := c.temporalOptions(env)
	if err != nil {
		return nil, err
	}
	temporal, err := newTemporalClient(ctx, options)
	if err != nil {
		return nil, err
	}

	var failure error // of Temporal, which would be mistaken for one of Redis
	err = c.withPluginForListing(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		runs, err := runsOf(ctx, plugin, highest)
		closed, failure = closedAmong(ctx, temporal.WorkflowService(), runs)
		return err
	})
	return closed, cmp.Or(err, failure)
}

// heldName is a lock or a limit.
type heldName struct {
	name    string
	isLimit bool
}

// highestHolds returns the highest permit that a workflow holds of each limit, and 0 for each such lock.
func highestHolds(held []locking.Held) map[heldName]int {
	highest := make(map[heldName]int)
	for _, h := range held {
		if name := (heldName{name: h.Resource, isLimit: h.Place > 0}); h.RunID != "" {
			highest[name] = max(highest[name], h.Place)
		}
	}
	return highest
}

// runsOf returns the runs of holds by the names that Temporal has for them. A locking.Held has the id of the events.
func runsOf(ctx context.Context, plugin *worker.Plugin, highest map[heldName]int) (runs []history.Run, _ error) {
	manager, err := plugin.Locks(ctx)
	if err != nil {
		return nil, err
	}
	store := private.Of(manager)
	var mu sync.Mutex
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(concurrentRequests)
	for held, permits := range highest {
		requests.Go(func() error {
			if err := ctx.Err(); err != nil { // Holders does not notice a cancellation
				return err
			}
			holders, err := store.Holders(ctx, held.name, permits)
			mu.Lock()
			defer mu.Unlock()
			for _, h := range holders {
				runs = append(runs, history.Run{Namespace: h.Run.Namespace, WorkflowID: h.Run.WorkflowID, RunID: h.Run.RunID})
			}
			return err
		})
	}
	err = requests.Wait()
	return runs, err
}

// closedAmong returns the ids of the runs that have closed, and the first error. Thousands of runs take long, so it gives
// up only if no lookup succeeds for reportsTimeout.
func closedAmong(ctx context.Context, temporal workflowservice.WorkflowServiceClient, runs []history.Run) (map[string]bool, error) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	silence := time.AfterFunc(reportsTimeout, func() { giveUp(context.DeadlineExceeded) })
	defer silence.Stop()
	var mu sync.Mutex
	closed := make(map[string]bool)
	var requests errgroup.Group
	requests.SetLimit(concurrentRequests)
	for _, run := range runs {
		requests.Go(func() error {
			closedAt, err := history.CloseTime(ctx, temporal, run)
			if err != nil {
				return fmt.Errorf("look up the workflow %s: %w", run.WorkflowID, cmp.Or(context.Cause(ctx), err))
			}
			mu.Lock()
			defer mu.Unlock()
			silence.Reset(reportsTimeout)
			closed[run.RunID] = !closedAt.IsZero()
			return nil
		})
	}
	return closed, requests.Wait()
}

// markClosed marks the holders whose runs have closed, and returns a line for each, since a limit has only one row.
func markClosed(held []locking.Held, closed map[string]bool) string {
	var notes strings.Builder
	for i, h := range held {
		if !closed[h.RunID] {
			continue
		}
		held[i].Holder = "closed-workflow"
		var flags []string
		if h.Place > 0 {
			flags = []string{"--permit", strconv.Itoa(h.Place)}
		}
		release := view.Command("locks release", []string{h.Resource}, flags...)
		fmt.Fprintf(&notes, "%s has closed; a waiter frees its hold, or: %s\n", quoted(h.Owner.WorkflowID), release)
	}
	return notes.String()
}
