package limitadmin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
)

// Status describes a limit, or the waiters of a lock. Its times are on Redis' clock. Package worker exports it, so
// the fields of this file's types are public API.
type Status struct {
	limits.ID
	// Workers are the processes that use the name, or did in the last minute. Their reports are about a second old.
	Workers []Worker
	// LastSeen is when the last worker of a queue limit reported, if there are no Workers any more. Such a limit is
	// listed for a day, with its last Base.
	LastSeen time.Time
	// Holders has an element for each permit in use, the oldest first.
	Holders []Holder
	// Base has the highest values in the workers' code, and Effective is Base after overrides.
	Base, Effective limits.Values
	// Concurrency, TokensPerMinute and Pause are what operators have set. Each is nil if it does not apply.
	Concurrency, TokensPerMinute, Pause *Override
	// BackoffUntil and DebtUntil are the ends of a backoff and of the budget's debt. Each is zero if it has passed.
	BackoffUntil, DebtUntil time.Time
	// Reason is why nothing starts: "operator", "backoff" or "budget", whichever ends last. It is empty if
	// activities may start. NotBefore is that end, or zero for a pause that lasts until a reset.
	Reason    limits.Reason
	NotBefore time.Time
	// TokensLeft is the number of tokens that may be spent now. It is negative while the budget is in debt, and 0
	// without a budget.
	TokensLeft int
	// Waiters is the number of activities that wait in workers or were requeued by them, without Temporal's
	// backlog. OldestWait is for how long the first of them has waited.
	Waiters    int
	OldestWait time.Duration
	// StartsPerMinute is the rate at which activities have started in the last 30 s, or in up to 5 minutes if there were few
	// starts. It is 0 for the first seconds of a limit's use.
	StartsPerMinute float64

	// Account is nil unless the Kind is "account". An account has only a name, Waiters, and a backoff after a rejection.
	Account *AccountStatus

	// PollersWithoutLimit uses these two fields.
	pollersSeen        map[string]time.Time // when each worker identity was last reported
	hasAnonymousWorker bool

	peakConcurrency int // the highest recent concurrency; permits up to this number may still be held
}

// HighestPermit returns the highest permit of a limit that may be held, according to the reports and the overrides.
func HighestPermit(s Status) int {
	return max(s.Base.Concurrency, s.Effective.Concurrency, s.peakConcurrency)
}

// AccountStatus is what a provider has reported about one of its accounts.
type AccountStatus struct {
	// Buckets are the account's rate limits, sorted by name. There are none if the provider reports none.
	Buckets []Bucket
	// Cause is a readable explanation of why requests wait. DrainsAt estimates when the last waiting request is sent. Both are
	// zero if no request waits, with one exception: if the account is out of credit, Cause names the provider's error code.
	Cause    string
	DrainsAt time.Time
}

// Bucket is one limit of an account.
type Bucket struct {
	Name       string // such as "requests", "tokens", "input tokens" or "requests per day"
	Left, Size int64
	PerMinute  float64 // the refill rate; 0 for a fixed window

	resetsAt time.Time
}

// WithReset returns a copy of b whose fixed window ends at the given time.
func WithReset(b Bucket, at time.Time) Bucket {
	b.resetsAt = at
	return b
}

// ResetOf returns the end of a bucket's fixed window, or the zero time.
func ResetOf(b Bucket) time.Time { return b.resetsAt }

// Worker is one process that uses a limit.
type Worker struct {
	Process string
	Base    limits.Values // the values in the worker's code; if it uses several concurrencies, the highest
	Uses    limits.Values // Base with the overrides that the worker knows of
}

// Holder holds one permit of a limit.
type Holder struct {
	Process string
	// WorkflowID and Task are empty for the permit of a task queue, which a worker acquires before it polls. An idle
	// worker holds one for up to a second.
	WorkflowID, Task string
	Age              time.Duration
	// IgnoresOverrides is true for a program that acquires permits itself.
	IgnoresOverrides bool
}

// Backlog is what Temporal knows of the activities in a task queue. Its numbers are approximate.
type Backlog struct {
	Count int
	Age   time.Duration // how long the oldest activity has waited
	// ArrivalsPerMinute and StartsPerMinute cover the last 30 s.
	ArrivalsPerMinute, StartsPerMinute float64
	// LastPolls has the time of the last poll of each worker that polls now, by its identity.
	LastPolls map[string]time.Time
}

// Describer returns the backlog of a task queue. private.Of returns the Describer of a *worker.StatusSource.
type Describer func(ctx context.Context, namespace, taskQueue string) (Backlog, error)

// Override is a concurrency, a token budget or a pause that an operator has set.
type Override struct {
	Value int // 0 for a pause
	By    string
	At    time.Time
	Until time.Time // when the override expires; zero if it lasts until a reset
	Then  *Override // an earlier one that applies again after Until, or nil
}

// setBudget sets DebtUntil and TokensLeft from the budget stored in Redis.
func (s *Status) setBudget(paidAt, rate string, now time.Time) {
	until, tokens := limits.StoredDebt(paidAt, rate, s.Effective.TokensPerMinute, now)
	if until.After(now) {
		s.DebtUntil = until
	}
	s.TokensLeft = int(-tokens)
}

func (s *Status) setReason() {
	extend := func(reason limits.Reason, until time.Time) {
		if until.After(s.NotBefore) {
			s.Reason, s.NotBefore = reason, until
		}
	}
	extend(limits.Budget, s.DebtUntil)
	extend(limits.Backoff, s.BackoffUntil)
	if s.Pause == nil {
		return
	}
	extend(limits.Paused, s.Pause.Until)
	if s.Pause.Until.IsZero() {
		s.Reason, s.NotBefore = limits.Paused, time.Time{}
	}
}

// Permit is a permit in use, as the lock masters have it.
type Permit struct {
	limits.ID
	Holder
	Number      int
	Concurrency int // the size of the limit, as the holder knows it
}

// WithHolders returns the limits of Admin.List with their holders, and without the locks. It adds the limits that
// are only known by their permits.
func WithHolders(listed []Status, permits []Permit) []Status {
	byID := make(map[limits.ID]Status)
	for _, s := range listed {
		if s.Kind != limits.Lock {
			byID[s.ID] = s
		}
	}
	for _, permit := range permits {
		s := byID[permit.ID]
		s.ID = permit.ID
		s.Holders = append(s.Holders, permit.Holder)
		if len(s.Workers) == 0 && permit.IgnoresOverrides {
			// No worker reports the configured concurrency, so take it from the permit.
			s.Base.Concurrency = max(s.Base.Concurrency, permit.Concurrency)
		}
		if len(s.Workers) == 0 && s.Concurrency == nil {
			s.Effective.Concurrency = max(s.Effective.Concurrency, permit.Concurrency)
		}
		byID[s.ID] = s
	}

	all := make([]Status, 0, len(byID))
	for _, s := range byID {
		slices.SortStableFunc(s.Holders, func(a, b Holder) int { return cmp.Compare(b.Age, a.Age) })
		all = append(all, s)
	}
	sortByName(all)
	return all
}

func sortByName(all []Status) {
	slices.SortFunc(all, func(a, b Status) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind)) })
}
