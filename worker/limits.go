package worker

import (
	"errors"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/locking"
)

// LimitID names a limit. A task queue and a limit of WithLimit may have the same name, and are two limits.
//
//	worker.LimitID{Kind: worker.QueueLimit, Name: "anthropic"}
type LimitID = limits.ID

// The values of LimitID.Kind.
const (
	QueueLimit = limits.Queue // a limit of Options.QueueLimits
	NamedLimit = limits.Named // a limit of WithLimit or RunLimited
	// ProviderAccount is an account that a Transport has used. Plugin.ResumeLimit is the only method that can change it.
	ProviderAccount = limits.Account
)

// LimitChange says who changes a limit, and for how long. By is required, and [Plugin.Limits] shows it. Without For,
// the change lasts until [Plugin.ResetLimit].
//
//	worker.LimitChange{By: "alex", For: 30 * time.Minute}
type LimitChange = limitadmin.Change

// ResumeOptions are the options of [Plugin.ResumeLimit]. The zero value ends only an operator's pause.
type ResumeOptions struct {
	// Clear also ends a backoff and the debt of the token budget, on all workers. For a ProviderAccount, it ends the
	// pause after a rejection, and forgets the limits that the provider has reported. Defaults to false.
	Clear bool
}

// LimitStatus describes a limit. Its times are on Redis' clock. It has these fields:
//
//	Kind, Name                           its LimitID
//	Base, Effective                      Concurrency and TokensPerMinute in the code, and after overrides
//	Concurrency, TokensPerMinute, Pause  what operators have set, or nil: Value, By, At, Until (zero: until a reset), Then
//	Holders                              the permits in use: Process, WorkflowID, Task, Age, IgnoresOverrides
//	Waiters, OldestWait                  activities that wait in workers or were requeued, without Temporal's backlog
//	StartsPerMinute                      activities that have started lately
//	TokensLeft                           of the budget; negative in debt
//	Reason, NotBefore                    why nothing starts ("operator", "backoff", "budget" or ""), and until when
//	BackoffUntil, DebtUntil              the ends of a backoff and of the budget's debt, or zero
//	Workers                              the processes that used it in the last minute: Process, Base, Uses
//	LastSeen                             when a queue limit lost its last worker, or zero; it is listed for a day
//
// The accounts that a Transport has used follow the limits, with the Kind "account". They have only a Name, Waiters,
// a backoff after a rejection, and Account: its Buckets (Name, Left, Size, PerMinute), and the Cause and end (DrainsAt)
// of the wait.
//
// A holder with IgnoresOverrides is a program that acquires permits itself.
type LimitStatus = limitadmin.Status

// limitError makes an error about invalid arguments match ErrInvalidOptions. It returns other errors unchanged.
func limitError(err error) error {
	if errors.Is(err, limitadmin.ErrInvalid) {
		return invalidLimitError{err}
	}
	return err
}

// invalidLimitError is an ErrInvalidOptions whose text is not prefixed with the text of ErrInvalidOptions.
type invalidLimitError struct{ error }

func (invalidLimitError) Is(target error) bool { return target == ErrInvalidOptions }

func permitsOf(held []locking.Held) []limitadmin.Permit {
	var permits []limitadmin.Permit
	for _, h := range held {
		if h.Place == 0 || h.Masters <= h.Of/2 { // a permit is only held if a majority of the masters has it
			continue
		}
		id := LimitID{Kind: NamedLimit, Name: h.Resource}
		if h.TaskQueue {
			id.Kind = QueueLimit
		}
		holder := limitadmin.Holder{
			Process: h.Holder, WorkflowID: h.Owner.WorkflowID, Task: h.Owner.Task, Age: h.Age, IgnoresOverrides: h.HighestPlace == 0,
		}
		permits = append(permits, limitadmin.Permit{ID: id, Holder: holder, Number: h.Place, Concurrency: h.Places})
	}
	return permits
}
