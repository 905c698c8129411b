package testsuite

import (
	"slices"
	"sync"
	"time"
)

// limitCalls implements limits.Scope. It records the activities' calls of Spend and Backoff, but delays nothing.
type limitCalls struct {
	mu       sync.Mutex
	spent    int
	backoffs []time.Duration
}

func (c *limitCalls) Spend(tokens int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.spent += tokens
	return true
}

func (c *limitCalls) Backoff(d time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.backoffs = append(c.backoffs, d)
	return true
}

func (c *limitCalls) recorded() (spent int, backoffs []time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.spent, slices.Clone(c.backoffs)
}
