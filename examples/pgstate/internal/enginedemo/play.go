package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/screen"
	"github.com/compozy/temporal-redis/notifier"
)

const (
	workflows    = 20
	outageTime   = 5 * time.Second
	refreshEvery = 100 * time.Millisecond
	// lastEventsTimeout bounds the wait for the workflows' final events, which Redis may have lost.
	lastEventsTimeout = 5 * time.Second
)

const countsNote = "Redis loses its status events too, so the task counts restart after the outage. No work is lost: PostgreSQL has the answers."

// play runs the workflows through the outage, and shows their status until they have ended.
func play(ctx context.Context, s *stack, file string, tasks []task) (observations, error) {
	timeout := 2 * time.Minute
	for _, t := range tasks {
		timeout += 2*t.Duration + 5*time.Second
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("the workflows have not ended within %v", timeout))
	defer cancel()

	w := newWatcher(screen.New(os.Stdout, screen.Options{All: true, Many: true, Footer: countsNote}), workflows*len(tasks))
	// Only a table shows the note as its footer. Print it otherwise too, because it also explains the counts in the web
	// UI.
	if !w.screen.IsTable() {
		fmt.Println(countsNote)
	}
	overview := s.Hub.Overview(ctx, notifier.OverviewOptions{OnEvent: w.note})
	if err := overview.Wait(ctx); err != nil {
		return observations{}, err
	}
	ended := make(chan error, 1)
	go func() { ended <- runWorkflows(ctx, s, file, w) }()
	refresh := time.Tick(refreshEvery)
	for {
		select {
		case <-refresh:
			w.refresh(overview)
		case err := <-ended:
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			w.refresh(overview)
			return w.finish(), err
		}
	}
}

// runWorkflows starts the workflows, kills and restarts Redis, and waits until the workflows have ended.
func runWorkflows(ctx context.Context, s *stack, file string, w *watcher) error {
	var ids []string
	for i := range workflows {
		ids = append(ids, fmt.Sprintf("run-%02d", i+1))
	}
	if _, err := runEngine(ctx, s.env, append([]string{"start", file}, ids...)...); err != nil {
		return err
	}
	select {
	case <-w.halfway:
	case <-w.allEnded: // the workflows have failed before the halfway point
	case <-ctx.Done():
		return ctx.Err()
	}

	before, err := scrape(ctx, s.workerURLs)
	if err != nil {
		return err
	}
	s.Redis.Kill()
	w.noteOutage(before)
	if err := s.RestartRedisAfter(ctx, outageTime); err != nil {
		return err
	}

	for _, id := range ids {
		err := s.Temporal.GetWorkflow(ctx, id, "").Get(ctx, nil)
		if _, hasFailed := errors.AsType[*temporal.WorkflowExecutionError](err); err != nil && !hasFailed { // the report shows failures
			return err
		}
	}
	select {
	case <-w.allEnded:
	case <-time.After(lastEventsTimeout):
	}
	return nil
}
