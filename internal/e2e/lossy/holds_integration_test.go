//go:build integration

package lossy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/locking"
)

// held is a hold that a workflow has. Its context is canceled before its release.
type held struct {
	context.Context
	grant hold.Grant
}

func (h held) Place() int    { return h.grant.Permit }
func (h held) Fence() uint64 { return h.grant.Fence }

// useHold takes the steps of RunLocked, with their retries. No step may find the hold lost.
func (c *contender) useHold() {
	c.claims++
	claim := hold.Claim{Name: c.name, ID: fmt.Sprintf("%p-%d", c, c.claims)}
	store := private.Of(c.process.Manager)
	grant := c.acquireHold(store, claim)
	if grant.Token != "" {
		ctx, end := context.WithCancel(c.Context())
		c.enter(held{ctx, grant})
		c.pauseUpTo(10 * time.Millisecond)
		c.retry("check", func() error {
			lease, err := store.Check(ctx, claim, grant)
			if err == nil {
				err = lease.Release(ctx) // only ends the checks in the background
			}
			return err
		})
		end()
	}
	c.retry("release", func() error { return store.Release(c.Context(), claim, grant) })
}

// acquireHold returns the zero grant if the workflow gives up.
func (c *contender) acquireHold(store hold.Store[*locking.Lease], claim hold.Claim) hold.Grant {
	for range 3 {
		lease, err := c.process.Acquire(c.Context(), c.name, c.options...)
		if err != nil {
			break
		}
		if grant, err := store.Keep(c.Context(), lease, claim, hold.Run{WorkflowID: claim.ID}); err == nil {
			return grant
		}
		c.pauseUpTo(40 * time.Millisecond) // until the next attempt of the activity
		grant, err := store.Find(c.Context(), claim)
		if err == nil {
			return grant
		}
		if !errors.Is(err, hold.ErrNotHeld) {
			break
		}
	}
	return hold.Grant{}
}

func (c *contender) retry(step string, try func() error) {
	err := try()
	for errors.Is(err, locking.ErrUnavailable) {
		c.pauseUpTo(5 * time.Millisecond)
		err = try()
	}
	if err != nil {
		c.Errorf("%s: %s of a hold: %v", c.name, step, err)
	}
}
