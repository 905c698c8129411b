// Package usage describes which limits and locks a workflow uses. Package notifier passes this data to the CLI and the
// web UI, without making it part of the API of notifier.Summary.
package usage

import "time"

// Use records that a task runs under, or waits for, a task queue, a limit, a lock or a provider's account.
type Use struct {
	Key
	Task  string
	Since time.Time // when the task started to run or to wait
	Lock  *Lock     // the lock's holder; set only if Role is WaitsForLock
}

// Key identifies what a task uses, and how. Tasks that hold or wait for the same thing have equal Keys.
type Key struct {
	Role Role
	Name string // the name of the task queue, limit, lock or account
}

// Role is the kind of a Use.
type Role int

// The roles.
const (
	Runs          Role = iota + 1 // the task runs with a permit of its task queue
	Queued                        // the task is pending in a task queue, with or without a limit
	WaitsForLimit                 // the task waits for a queue limit or a named limit; events do not say which
	WaitsForLock
	WaitsForAccount
)

// Lock is the holder of a lock, as a waiter last saw it. The fields are empty if it is unknown.
type Lock struct {
	WorkflowID, Task string
	Since            time.Time
}

// List holds the uses of a workflow. notifier.Summary embeds it, so List has no exported methods, and is comparable.
type List struct{ all *[]Use }

// NewList returns a list of the uses, which must not change afterwards.
func NewList(uses []Use) List {
	if len(uses) == 0 {
		return List{}
	}
	return List{all: &uses}
}

func (l List) list() List { return l }

// Of returns the uses of a value that embeds a List.
func Of(summary interface{ list() List }) []Use {
	if all := summary.list().all; all != nil {
		return *all
	}
	return nil
}
