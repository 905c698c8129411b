package main

import "github.com/compozy/temporal-redis/notifier"

// endings tracks whether and how the watched workflows have ended. ids is in the order of the command's arguments.
type endings struct {
	ids  []string
	byID map[string]*notifier.Workflow // the state of each workflow for which an event has arrived
}

func (e endings) note(events []notifier.Event) {
	for _, ev := range events {
		if e.byID[ev.WorkflowID] == nil {
			e.byID[ev.WorkflowID] = new(notifier.Workflow)
		}
		e.byID[ev.WorkflowID].Apply(ev)
	}
}

func (e endings) allEnded() bool {
	for _, id := range e.ids {
		w := e.byID[id]
		if w == nil || !w.Ended() {
			return false
		}
	}
	return true
}

// result returns the status of the first workflow that did not succeed as an error, or nil. All must have ended.
func (e endings) result() error {
	for _, id := range e.ids {
		status := e.byID[id].Status
		if status != notifier.StatusSuccess {
			return endedError(status)
		}
	}
	return nil
}

// endedError is the status of a workflow that ended without success.
type endedError notifier.Status

func (e endedError) Error() string { return "the workflow ended as " + string(e) }

// ExitCode returns the exit code of the command.
func (e endedError) ExitCode() int {
	switch notifier.Status(e) {
	case notifier.StatusTimedOut:
		return exitWorkflowTimedOut
	case notifier.StatusCanceled:
		return exitWorkflowCanceled
	}
	return exitWorkflowFailed
}
