// Package usage carries the limits and locks that a workflow uses from package notifier to the terminal and the web
// UI, without making them part of the API of notifier.Summary.
package usage

import "time"

// Use is what a task does with a task queue, a limit, a lock or a provider's account.
type Use struct {
	Key
	Task  string
	Since time.Time // when the task started to run or to wait
	Lock  *Lock     // set for WaitsForLock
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
	Queued                        // pending in a task queue, which may have no limit
	WaitsForLimit                 // a queue limit or a named limit; events do not say which
	WaitsForLock
	WaitsForAccount
)

// Lock is the holder of a lock, as a waiter last saw it. The fields are empty if it is unknown.
type Lock struct {
	WorkflowID, Task string
	Since            time.Time
}

// List is embedded in a notifier.Summary. It has no exported methods, and it is comparable.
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
