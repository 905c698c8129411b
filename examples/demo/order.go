package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/compozy/temporal-redis/internal/screen"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

const (
	// outageAfter is how long the second charge has run when Redis is killed.
	outageAfter = time.Second
	// outageTime is longer than the rest of that charge, so the third one has to wait for Redis.
	outageTime = 6 * time.Second
	// refreshEvery is how often the elapsed times are redrawn.
	refreshEvery = 250 * time.Millisecond
)

// plan describes what will happen to Redis.
func (d *demo) plan() string {
	if d.killable == nil {
		return "Redis stays up."
	}
	return fmt.Sprintf("During the second charge, Redis is killed for %d s.", int(outageTime.Seconds()))
}

// seen is what the demo learned from the events.
type seen struct {
	began, paused map[string]bool // tasks whose code ran, and those that waited for Redis
	delays        []time.Duration // from an event to the screen, before the outage
	outage        time.Duration   // how long this process could not reach Redis either
	outageIsDue   bool            // killRedis has started
}

// follow starts the order and shows its events until it has ended.
func (d *demo) follow(ctx context.Context, out io.Writer) (*seen, error) {
	sub, err := d.hub.Subscribe(ctx, d.order, notifier.WithStatusSource(worker.NewStatusSource(d.temporal, nil)))
	if err != nil {
		return nil, err
	}
	defer sub.Close()
	if err := d.startProgram(d.order); err != nil {
		return nil, err
	}

	s := &seen{began: make(map[string]bool), paused: make(map[string]bool)}
	view := screen.New(out, screen.Options{})
	refresh := time.NewTicker(refreshEvery)
	defer refresh.Stop()
	restarted := make(chan error, 1)
	for err == nil {
		select {
		case ev := <-sub.Events():
			err = view.Draw(ev)
			s.note(ev)
			if ev.EndsWorkflow() {
				return s, errors.Join(err, errorOf(ev))
			}
			secondChargeRuns := len(s.began) == 2
			if secondChargeRuns && d.killable != nil && !s.outageIsDue {
				s.outageIsDue = true
				go func() { restarted <- d.killRedis(ctx) }()
			}
		case <-refresh.C:
			outage := d.hub.Outage()
			if outage.Away {
				s.outage += refreshEvery
			}
			err = view.Refresh(outage, nil)
		case err = <-restarted:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return nil, err
}

// note records an event that is on the screen.
func (s *seen) note(ev notifier.Event) {
	if !s.outageIsDue {
		s.delays = append(s.delays, time.Since(ev.Time))
	}
	switch {
	case ev.Status == notifier.StatusPaused:
		s.paused[ev.TaskID] = true
	case ev.Status == notifier.StatusRunning && !ev.OfWorkflow():
		s.began[ev.TaskID] = true
	}
}

// errorOf returns an error unless the final event of the order reports that it succeeded.
func errorOf(final notifier.Event) error {
	if final.Status != notifier.StatusSuccess {
		return fmt.Errorf("the order ended as %s: %s", final.Status, final.Reason)
	}
	return nil
}

// killRedis kills the demo's Redis, and starts it again later. Its data is on disk.
func (d *demo) killRedis(ctx context.Context) error {
	wait(ctx, outageAfter)
	d.killable.Kill()
	wait(ctx, outageTime)
	if err := d.killable.Restart(ctx); err != nil {
		return fmt.Errorf("restart Redis: %w", err)
	}
	return nil
}

// wait waits for d, or until ctx is done.
func wait(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	<-ctx.Done()
}
