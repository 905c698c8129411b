package main

import "github.com/compozy/temporal-redis/notifier"

// endings has the workflows that watch waits for, in the order of its arguments.
type endings struct {
	ids  []string
	byID map[string]*notifier.Workflow // those that had an event
}

func (e endings) note(events []notifier.Event) {
	for _, ev := range events {
		if e.byID[ev.WorkflowID] == nil {
			e.byID[ev.WorkflowID] = new(notifier.Workflow)
		}
		e.byID[ev.WorkflowID].Apply(ev)
	}
}

// result reports whether all workflows have ended, and returns an error if one did not succeed.
func (e endings) result() (ended bool, err error) {
	for _, id := range e.ids {
		w := e.byID[id]
		if w == nil || !w.Ended() {
			return false, nil
		}
		if err == nil && w.Status != notifier.StatusSuccess {
			err = endedError(w.Status)
		}
	}
	return true, err
}

// endedError is the status of a workflow that ended without success.
type endedError notifier.Status

func (e endedError) Error() string { return "the workflow ended as " + string(e) }

// ExitCode returns the exit code of the command.
func (e endedError) ExitCode() int {
	switch notifier.Status(e) {
	case notifier.StatusTimedOut:
		return exitTimedOut
	case notifier.StatusCanceled:
		return exitCanceled
	}
	return exitFAILED
}
