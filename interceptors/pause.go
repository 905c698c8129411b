package interceptors

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// Pause controls how activities wait while Redis is unavailable. The zero value has all steps on.
type Pause struct {
	// Hold lets an attempt wait in the worker until Redis is available. With Off, it is requeued immediately.
	// Defaults to on.
	Hold Mode
	// HoldFor is how long an attempt waits for Redis or for a slot before its code starts. Then it is requeued,
	// because another worker may be able to run it. Once an outage has lasted 11 s, the first few waits of an activity end
	// sooner, after Options.RetryDelay. At least 10 ms. Defaults to 1 min.
	HoldFor time.Duration
	// HoldSlots is how many attempts of a worker may wait for Redis concurrently. Any more are requeued immediately.
	// Attempts free their slots while they wait, also with your own Tuner. The worker stops polling while max(HoldSlots,
	// 1000) attempts wait for anything. The minimum is 1. Defaults to 1,000.
	//
	// If the client lacks the plugin, or Attempts is Off, attempts keep their slots while they wait. With your own
	// Tuner, the default is then half of its activity slots.
	HoldSlots int
	// Retry requeues an attempt whose wait for Redis has timed out, with a retryable, benign ApplicationError. With
	// Off, the attempt fails with an ordinary error, and counts against MaximumAttempts. Defaults to on.
	Retry Mode
	// Attempts lets attempts ask the server for more time, and for another attempt when they are requeued. With Off,
	// waits count against the activity's timeouts and keep its slot, and all attempts count. Defaults to on.
	Attempts Mode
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
