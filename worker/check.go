package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/compozy/temporal-redis/redisstate"
)

// check checks the Redis of the configs and the lock masters, all at once. A minority of the masters
// may be away. An outage ends by itself, so check prefers to report an error that needs an operator.
func (c *connections) check(ctx context.Context) error {
	var configsErr error
	masterErrs := make([]error, len(c.lockMasters))
	var checks sync.WaitGroup
	checks.Go(func() { configsErr = c.configs.check(ctx) })
	for i, master := range c.lockMasters {
		checks.Go(func() { masterErrs[i] = master.check(ctx) })
	}
	checks.Wait()

	if needsOperator(configsErr) {
		return configsErr
	}
	var away []error
	for i, err := range masterErrs {
		if needsOperator(err) {
			return fmt.Errorf("lock master %d: %w", i+1, err)
		}
		if err != nil {
			away = append(away, err)
		}
	}
	if configsErr == nil && len(away) > len(c.lockMasters)/2 {
		return fmt.Errorf("%d of %d lock masters do not answer: %w", len(away), len(c.lockMasters), errors.Join(away...))
	}
	if err := c.checkMastersDiffer(); err != nil {
		return err
	}
	return configsErr
}

func needsOperator(err error) bool {
	return err != nil && !errors.Is(err, redisstate.ErrUnavailable)
}

// checkMastersDiffer returns an error if two lock masters are the same server, which would have two votes.
func (c *connections) checkMastersDiffer() error {
	masterByRunID := make(map[string]int)
	for i, master := range c.lockMasters {
		report := master.report.Load()
		if report == nil { // it is away
			continue
		}
		for _, node := range report.Nodes {
			if node.RunID == "" { // the server does not say who it is
				continue
			}
			if other, seen := masterByRunID[node.RunID]; seen {
				return fmt.Errorf("%w: lock masters %d and %d are the same server, which would have two votes; name independent ones in LockURLs (%s)",
					redisstate.ErrUnsuitable, other+1, i+1, lockURLsVariable)
			}
			masterByRunID[node.RunID] = i
		}
	}
	return nil
}

// allInspected reports whether the Redis of the configs and every lock master have passed their inspection.
func (c *connections) allInspected() bool {
	uninspected := func(conn *connection) bool { return !conn.inspected() }
	return c.configs.inspected() && !slices.ContainsFunc(c.lockMasters, uninspected)
}

func (c *connection) inspected() bool { return c.report.Load() != nil }

// check inspects the server (version, role, memory policy, persistence) until that has passed once,
// so a Redis that was away at the start is inspected later. From then on it only asks whether Redis answers.
func (c *connection) check(ctx context.Context) error {
	if c.inspected() {
		return c.Check(ctx)
	}
	report, err := c.Inspect(ctx)
	if err != nil {
		return err
	}
	c.report.Store(&report)

	evicting := 0
	for _, finding := range report.Findings {
		if finding.Topic == redisstate.TopicEviction {
			evicting++
		}
	}
	c.evicting.Set(float64(evicting))
	return nil
}
