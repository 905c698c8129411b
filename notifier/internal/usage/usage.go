// Package usage carries the limits and locks that a workflow uses from package notifier to the page, without making
// them part of the API of notifier.Summary.
package usage

import "time"

// Use is a task that runs on a task queue with a limit, or that waits for a lock or limit.
type Use struct {
	Task  string
	Name  string    // of the task queue, lock or limit
	Since time.Time // when the task started to run or to wait
	Waits bool
	// Lock is set if the task waits for a lock, and not for a limit.
	Lock *Lock
}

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
