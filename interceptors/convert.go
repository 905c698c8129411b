package interceptors

import (
	"github.com/compozy/temporal-redis/interceptors/internal/attempt"
	"github.com/compozy/temporal-redis/interceptors/internal/workflowrun"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
)

// The internal packages cannot import this one, so they have copies of Mode, Policy, Pause and Options, with
// only the fields that they use. Aliases would need no conversions, but go doc shows no fields through an alias.

// forAttempts returns the options of package attempt. Call it on the result of withDefaults.
func (o Options) forAttempts() attempt.Options {
	return attempt.Options{
		Policies:   o.policies(),
		LockWait:   o.LockWait,
		LockKey:    o.LockKey,
		LockKeys:   o.LockKeys,
		RetryDelay: o.RetryDelay,
		Pause:      o.Pause.forAttempts(),
		Logger:     o.Logger,
		// This is half the number of waiting attempts at which a worker stops polling by default.
		MaxWaitingForTurn: DefaultHoldSlots / 2,
	}
}

func (p Pause) forAttempts() attempt.Pause {
	return attempt.Pause{
		Hold:      p.Hold == On,
		Retry:     p.Retry == On,
		Attempts:  p.Attempts == On,
		HoldFor:   p.HoldFor,
		HoldSlots: p.HoldSlots,
	}
}

// forRuns returns the options of package workflowrun. Call it on the result of withDefaults.
func (o Options) forRuns() workflowrun.Options {
	return workflowrun.Options{
		Policies:    o.policies(),
		AsksForTime: o.Pause.Attempts == On,
		LockWait:    o.LockWait,
		PanicsFail:  o.PanicsFail,
		Logger:      o.Logger,
	}
}

// policies returns a copy of the policies, so that the program's later changes to its map have no effect.
func (o Options) policies() callheader.Policies {
	all := callheader.Policies{Default: o.DefaultPolicy.stored(), ByType: make(map[string]callheader.Policy)}
	for activityType, p := range o.Policies {
		all.ByType[activityType] = p.stored()
	}
	return all
}

// stored returns the policy in the form that the internal packages use and headers carry.
func (p Policy) stored() callheader.Policy {
	return callheader.Policy{
		Config:  callheader.Mode(p.Config),
		Lock:    callheader.Mode(p.Lock),
		LockKey: p.LockKey,
		Status:  callheader.Mode(p.Status),
		Pause:   callheader.Mode(p.Pause),
	}
}
