package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.temporal.io/sdk/activity"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/redisstate"
)

// State is what a workflow must not lose.
type State struct {
	Status  string
	Journal []Request // one for each critical task
}

// Request is what a task has sent to the model.
type Request struct{ Task, Prompt string }

// stateStore is the database, or a fake in tests.
type stateStore interface {
	State(ctx context.Context, workflowID string) (State, error)
	Update(ctx context.Context, workflowID string, change func(*State)) error
}

// executor has the activities.
type executor struct {
	states   stateStore
	counters *redisstate.Counters
	model    func(ctx context.Context, task *Task, state State, notes map[string]redisstate.SessionValue) (string, error)
}

// RunTask calls the model. A critical task first adds its request to the workflow's journal.
func (e *executor) RunTask(ctx context.Context) error {
	task, err := temporalredis.Config[Task](ctx)
	if err != nil {
		return err
	}
	workflowID := activity.GetInfo(ctx).WorkflowExecution.ID
	state, err := e.states.State(ctx, workflowID)
	if err != nil {
		return err
	}
	if task.Critical {
		err := e.states.Update(ctx, workflowID, func(s *State) {
			// A task that loses its lock runs again, even if it has committed.
			if request := (Request{task.ID, task.Prompt}); !slices.Contains(s.Journal, request) {
				s.Journal = append(s.Journal, request)
			}
		})
		if err != nil {
			return err
		}
	}

	// Redis can lose the session and the counter, so the workflow's result depends on neither.
	session, err := activities.Session(ctx)
	if err != nil {
		return err
	}
	notes, err := session.All(ctx)
	if err != nil {
		return err
	}
	note, err := e.model(ctx, task, state, notes)
	if err != nil {
		return err
	}
	if _, err := e.counters.Incr(ctx, "model_calls", 1); err != nil {
		activity.GetLogger(ctx).Warn("A call may not have been counted", "error", err)
	}
	return session.Set(ctx, task.ID, note)
}

// Finish stores the workflow's final status.
func (e *executor) Finish(ctx context.Context, status string) error {
	return e.states.Update(ctx, activity.GetInfo(ctx).WorkflowExecution.ID, func(s *State) { s.Status = status })
}

// mockModel stands for your task's work. It returns a note for later tasks.
func mockModel(ctx context.Context, task *Task, state State, notes map[string]redisstate.SessionValue) (string, error) {
	select {
	case <-time.After(task.Duration):
		return fmt.Sprintf("read %d requests and %d notes", len(state.Journal), len(notes)), nil
	case <-ctx.Done(): // canceled, or the lock was lost
		return "", ctx.Err()
	}
}
