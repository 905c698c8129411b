package interceptors

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// Pause controls how activities wait while Redis is away. The zero value has all steps on.
type Pause struct {
	// Hold lets an attempt wait in the worker until Redis answers. With Off, it is given back at once.
	// Defaults to on.
	Hold Mode
	// HoldFor is how long an attempt waits for Redis or a slot before its code. Then the worker gives it
	// back, because another worker may have these. At least 10 ms. Defaults to 1 min.
	HoldFor time.Duration
	// HoldSlots is how many attempts of a worker may wait for Redis at once. Further ones are given back
	// at once. While this many wait for anything, and at least 1,000, the worker takes no more tasks.
	// At least 1. Defaults to 1,000, and to half of the slots of a worker that has a Tuner of its own.
	HoldSlots int
	// Retry ends an attempt that has waited for Redis in vain with a retryable, benign ApplicationError.
	// With Off, it ends with an ordinary error, and counts. Defaults to on.
	Retry Mode
	// Attempts lets attempts ask the server for more time, and for another attempt when they are given
	// back. With Off, waits use the activity's time and slot, and all attempts count. Defaults to on.
	Attempts Mode
	// Deprecated: OutageBudget has no effect. An outage of any length is added to the time-outs.
	OutageBudget time.Duration
}

// Defaults of Pause.
const (
	DefaultHoldFor   = time.Minute
	DefaultHoldSlots = 1000
)

func (p Pause) withDefaults() Pause {
	return Pause{
		Hold:      cmp.Or(p.Hold, On),
		HoldFor:   cmp.Or(p.HoldFor, DefaultHoldFor),
		HoldSlots: cmp.Or(p.HoldSlots, DefaultHoldSlots),
		Retry:     cmp.Or(p.Retry, On),
		Attempts:  cmp.Or(p.Attempts, On),
	}
}

func (p Pause) validate() error {
	var errs []error
	if max(p.Hold, p.Retry, p.Attempts) > Off {
		errs = append(errs, fmt.Errorf("interceptors: Pause is %+v; use Default, On or Off for Hold, Retry and Attempts", p))
	}
	if p.HoldFor < 10*time.Millisecond {
		errs = append(errs, fmt.Errorf("interceptors: Pause.HoldFor is %v; use 10ms or more, or 0 for %v", p.HoldFor, DefaultHoldFor))
	}
	if p.HoldSlots < 1 {
		errs = append(errs, fmt.Errorf("interceptors: Pause.HoldSlots is %d; use 1 or more, or 0 for %d", p.HoldSlots, DefaultHoldSlots))
	}
	return errors.Join(errs...)
}
