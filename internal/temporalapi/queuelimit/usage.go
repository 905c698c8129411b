package queuelimit

import "github.com/compozy/temporal-redis/internal/limits"

const (
	// usageMemory is roughly the number of recent activities that the moving mean of spent tokens covers.
	usageMemory = 16
	// expectedShare is the part of that mean that a task is expected to spend. It errs on the low side: a debt corrects
	// an estimate that is too low, but one that is too high leaves the budget unused.
	expectedShare = 0.9
)

// usage is the moving mean of the tokens that the activities of a worker spend.
type usage struct {
	mean  float64
	count int
}

// add adds an activity's tokens to the mean. It counts no more than the burst of the budget, so that one bad number
// does not slow down the queue for long.
func (u *usage) add(tokens float64, tokensPerMinute int) {
	burst := limits.Burst.Minutes() * float64(tokensPerMinute)
	u.count = min(u.count+1, usageMemory)
	u.mean += (min(max(tokens, 0), burst) - u.mean) / float64(u.count)
}

// expected returns the tokens for limits.View.Expect. They are 0 until an activity has returned.
func (u *usage) expected() float64 { return expectedShare * u.mean }
