package limits

import (
	"fmt"
	"time"
)

// budget is a View's copy of the token budget of a task queue. Its methods change it in the same way as sync.lua
// changes the budget in Redis.
type budget struct {
	known  bool      // the budget has been read from Redis at least once
	rate   int       // the tokens per minute from which paidAt was computed; 0: there is no budget
	paidAt time.Time // when the debt is paid off
	pullAt time.Time // when a worker may pull the next task; see View.Expect

	unsent charges // the charges that have not been sent to Redis yet
	sent   charges // the charges that were sent, but that Redis has not confirmed
}

// charges counts the tokens passed to View.Spend and View.Expect. The counts are floats, so that their sums cannot overflow.
type charges struct{ spent, expected float64 }

// StoredDebt returns when the debt of a budget is paid off, and how many tokens it is, given the two values in Redis.
// Like a View, it converts the debt to the effective rate, and caps the debt at MaxDelay.
func StoredDebt(paidAt, rate string, effectiveRate int, now time.Time) (until time.Time, tokens float64) {
	b := budget{rate: effectiveRate, paidAt: now.Add(min(ParseMicros(paidAt).Sub(now), MaxDelay))}
	_, _ = fmt.Sscan(rate, &b.rate) // version 0.5.0 stores no rate
	b.setRate(effectiveRate, now)
	return b.paidAt, b.debt(now)
}

// setRate changes the rate, and recomputes when the debt is paid off. The number of tokens owed does not change.
func (b *budget) setRate(rate int, now time.Time) {
	if rate == b.rate {
		return
	}
	debt := b.debt(now)
	b.rate = rate
	if debt > 0 {
		b.paidAt = now.Add(min(b.timeFor(debt), MaxDelay))
	}
}

// debt returns the number of tokens owed. It is negative if tokens are saved up.
func (b *budget) debt(now time.Time) float64 { return b.tokensIn(max(b.paidAt.Sub(now), -Burst)) }

func (b *budget) tokensIn(d time.Duration) float64 { return d.Minutes() * float64(b.rate) }

// timeFor returns how long the budget needs to refill by this many tokens. The result is capped at MaxDelay + Burst,
// the time it takes to refill completely from the largest possible debt.
func (b *budget) timeFor(tokens float64) time.Duration {
	const most = float64(MaxDelay + Burst)
	if b.rate == 0 {
		return 0
	}
	return time.Duration(min(max(tokens/float64(b.rate)*float64(time.Minute), -most), most))
}

// charge applies charges that Redis does not have yet.
func (b *budget) charge(c charges, now time.Time) {
	debt := max(b.paidAt.Sub(now), -Burst)
	if c.expected > 0 {
		ahead := max(b.pullAt.Sub(now), debt) + b.timeFor(c.expected)
		b.pullAt = now.Add(min(ahead, Burst))
	}
	debt += b.timeFor(c.spent)
	b.paidAt = now.Add(min(max(debt, -Burst), MaxDelay))
}

// add charges tokens to this process's copy of the budget now, and queues them for the next batch that goes to Redis.
func (b *budget) add(c charges, now time.Time) {
	b.charge(c, now)
	const most = 1e15 // small enough for every version of Lua to parse
	b.unsent.spent = min(max(b.unsent.spent+c.spent, -most), most)
	b.unsent.expected += c.expected
}

// forgetRepaid drops the unsent tokens for which the local budget has already refilled. Without this, a process that
// cannot send for hours would charge all tokens of those hours when it can send again.
func (b *budget) forgetRepaid(now time.Time) {
	b.unsent = charges{spent: min(b.unsent.spent, b.debt(now)+b.tokensIn(Burst))}
}

func (b *budget) hasUnconfirmedSpending() bool { return b.unsent.spent != 0 || b.sent.spent != 0 }
