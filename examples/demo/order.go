package main

import (
	"context"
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
	// refreshEvery is how often clocks are drawn.
	refreshEvery = 250 * time.Millisecond
)

// plan says what will happen to Redis.
func (d *demo) plan() string {
	if d.killable == nil {
		return "Redis stays up."
	}
	return fmt.Sprintf("During the second charge, Redis is killed for %d s.", int(outageTime.Seconds()))
}

// seen is what the events told.
type seen struct {
	began, paused map[string]bool // tasks whose code ran, and those that waited for Redis
	delays        []time.Duration // from an event to the screen, before the outage
	outage        time.Duration   // how long this process could not reach Redis either
}

// follow starts the order and shows its events until it has ended.
func (d *demo) follow(ctx context.Context, out io.Writer) (seen, error) {
	s := seen{began: make(map[string]bool), paused: make(map[string]bool)}
	sub, err := d.hub.Subscribe(ctx, d.order, notifier.WithStatusSource(worker.NewStatusSource(d.temporal, nil)))
	if err != nil {
		return s, err
	}
	defer sub.Close()
	if err := d.run(d.order); err != nil {
		return s, err
	}
	view := screen.New(out, screen.Options{})
	refresh := time.NewTicker(refreshEvery)
	defer refresh.Stop()
	var outage chan error // nil before it
	for err == nil {
		select {
		case ev := <-sub.Events():
			err = view.Draw(ev)
			if outage == nil {
				s.delays = append(s.delays, time.Since(ev.Time))
			}
			switch {
			case ev.EndsWorkflow() && ev.Status == notifier.StatusSuccess:
				return s, err
			case ev.EndsWorkflow():
				return s, fmt.Errorf("the order ended as %s: %s", ev.Status, ev.Reason)
			case ev.Status == notifier.StatusPaused:
				s.paused[ev.TaskID] = true
			case ev.Status == notifier.StatusRunning && !ev.OfWorkflow():
				s.began[ev.TaskID] = true
			}
			if d.killable != nil && outage == nil && len(s.began) == 2 {
				outage = make(chan error, 1)
				go func() { outage <- d.killRedis(ctx) }()
			}
		case err = <-outage:
		case <-refresh.C:
			away := d.hub.Outage()
			if away.Away {
				s.outage += refreshEvery
			}
			err = view.Refresh(away, nil)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return s, err
}

// killRedis kills the demo's Redis, and starts it again later. Its data is on disk.
func (d *demo) killRedis(ctx context.Context) error {
	wait(ctx, outageAfter)
	d.killable.Kill()
	wait(ctx, outageTime)
	if err := d.killable.Restart(ctx); err != nil {
		return fmt.Errorf("start Redis again: %w", err)
	}
	return nil
}

// wait waits for some time, or until ctx ends.
func wait(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	<-ctx.Done()
}
