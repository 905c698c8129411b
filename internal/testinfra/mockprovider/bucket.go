package mockprovider

import "time"

// bucket is one limit. It refills continuously, or all at once at the end of each window.
type bucket struct {
	perMinute, size float64
	window          time.Duration
	isFixed         bool

	level      float64
	refilledAt time.Time // zero before the first call
	offered    float64   // the sum of all refills since the first call
	spilled    float64   // the part of the refills that was lost because the bucket was full
}

// newBucket returns a full bucket. With a perMinute of 0, it limits nothing.
func newBucket(perMinute int, window time.Duration, isFixed bool) bucket {
	size := float64(perMinute) * window.Minutes()
	return bucket{perMinute: float64(perMinute), size: size, level: size, window: window, isFixed: isFixed}
}

func (b *bucket) refill() {
	if b.refilledAt.IsZero() {
		b.refilledAt = time.Now()
		return
	}
	passed := time.Since(b.refilledAt)
	if b.isFixed {
		passed = passed.Truncate(b.window)
	}
	amount := b.perMinute * passed.Minutes()
	b.offered += amount
	b.spilled += max(b.level+amount-b.size, 0)
	b.level = min(b.level+amount, b.size)
	b.refilledAt = b.refilledAt.Add(passed)
}

// until returns how long it takes until the bucket has an amount.
func (b *bucket) until(amount float64) time.Duration {
	b.refill()
	switch {
	case b.perMinute == 0 || b.level >= amount:
		return 0
	case b.isFixed:
		return time.Until(b.refilledAt.Add(b.window))
	}
	return time.Duration((amount - b.level) / b.perMinute * float64(time.Minute))
}

// use returns the share of the refills that was not lost to a full bucket.
func (b *bucket) use() float64 {
	b.refill()
	if b.offered == 0 {
		return 0
	}
	return 1 - b.spilled/b.offered
}
