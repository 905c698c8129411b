//go:build unix

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/notifier"
)

// runEventDelay measures how long single events take to reach a subscriber.
func runEventDelay(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	plugin, err := newPlugin(ctx, env)
	if err != nil {
		return harness.Outcome{}, err
	}
	publisher, err := plugin.Publisher(ctx)
	if err != nil {
		return harness.Outcome{}, err
	}
	hub, err := plugin.Subscriber(ctx)
	if err != nil {
		return harness.Outcome{}, err
	}
	subscription, err := hub.Subscribe(ctx, "bench")
	if err != nil {
		return harness.Outcome{}, err
	}
	env.OnClose(subscription.Close)
	event := notifier.Event{Kind: notifier.KindProgress, WorkflowID: "bench", TaskID: "task", Attempt: 1}
	receive := func(publishErr error) error {
		if publishErr != nil {
			return publishErr
		}
		<-subscription.Events()
		return subscription.Err()
	}
	published := func(context.Context, int) error { return receive(publisher.Publish(event)) }
	appended := func(ctx context.Context, _ int) error {
		_, err := publisher.Append(ctx, event)
		return receive(err)
	}
	rounds, err := harness.Plan{Slices: 1, Samples: 100}.Compare(ctx, env, published, appended)
	if err != nil {
		return harness.Outcome{}, err
	}
	outcome := harness.LatencyP99(rounds)
	outcome.Value = outcome.Ours / 1000
	return outcome, nil
}

// runEventDelayAtLoad measures how long the statuses of real workflows take to reach a subscriber.
func runEventDelayAtLoad(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	stage, err := newStage(ctx, env)
	if err != nil {
		return harness.Outcome{}, err
	}
	s, err := stage.start(env, setup{queue: "ours", plugin: stage.plugin, slots: workerSlots, register: registerSteps})
	if err != nil {
		return harness.Outcome{}, err
	}
	var rounds []harness.Round
	for i := range env.Rounds() + 1 {
		var round harness.Round
		round.Ours, err = s.eventDelays(ctx, fmt.Sprint("many-", i), env.Size(workflowsAtOnce, 2), byReference(stage))
		if err != nil {
			return harness.Outcome{}, err
		}
		round.Theirs, err = s.eventDelays(ctx, fmt.Sprint("one-", i), 1, byReference(stage))
		if err != nil {
			return harness.Outcome{}, err
		}
		rounds = append(rounds, round)
	}
	outcome := harness.LatencyP99(rounds[1:]) // the first round is the warm-up
	outcome.Value = outcome.Ours / 1000
	return outcome, nil
}

// eventDelays runs workflows concurrently, and returns the age of each of their events when it arrived.
func (s side) eventDelays(ctx context.Context, name string, workflows int, input steps) ([]time.Duration, error) {
	delays := make([][]time.Duration, workflows)
	var all errgroup.Group
	for i := range workflows {
		all.Go(func() (err error) {
			delays[i], err = s.watch(ctx, fmt.Sprint(name, "-", i), input)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(delays...), s.flush(ctx) // the flush leaves the publisher idle for the next samples
}

// watch runs one workflow, and returns the age of each of its events when it arrived.
func (s side) watch(ctx context.Context, id string, input steps) (delays []time.Duration, err error) {
	hub, err := s.plugin.Subscriber(ctx)
	if err != nil {
		return nil, err
	}
	subscription, err := hub.Subscribe(ctx, s.workflowID(id))
	if err != nil {
		return nil, err
	}
	defer subscription.Close()
	if _, err := s.start(ctx, id, stepsWorkflow, input); err != nil {
		return nil, err
	}
	for ev := range subscription.Events() {
		delays = append(delays, time.Since(ev.Time))
		if ev.EndsWorkflow() {
			return delays, nil
		}
	}
	return nil, subscription.Err()
}
