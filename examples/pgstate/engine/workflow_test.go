package main

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"

	"go.temporal.io/sdk/activity"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
)

const threeTasks = `tasks:
  - {id: plan}
  - {id: draft, needs: [plan], critical: true, prompt: Write.}
  - {id: send, needs: [draft], critical: true, prompt: Send.}
`

func TestRunTasks(t *testing.T) {
	t.Parallel()
	draft, send := Request{"draft", "Write."}, Request{"send", "Send."}
	for name, test := range map[string]struct {
		failures  int32 // of the task draft, after its commit
		want      State
		wantNotes []int // how many notes each successful call has found in the session
	}{
		"tasks run in order":         {want: State{"SUCCESS", []Request{draft, send}}, wantNotes: []int{0, 1, 2}},
		"a retry repeats no write":   {failures: 1, want: State{"SUCCESS", []Request{draft, send}}, wantNotes: []int{0, 1, 2}},
		"a failure stops later ones": {failures: 5, want: State{"FAILED", []Request{draft}}, wantNotes: []int{0}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var notesFound []int
			model := func(ctx context.Context, task *Task, _ State, notes map[string]redisstate.SessionValue) (string, error) {
				if task.ID == "draft" && activity.GetInfo(ctx).Attempt <= test.failures {
					return "", errors.New("the model is overloaded")
				}
				notesFound = append(notesFound, len(notes))
				return "a note", nil
			}
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			states := new(fakeStates)
			env.RegisterActivity(&executor{states: states, counters: env.Counters(), model: model})

			env.ExecuteWorkflow(RunTasks, stepsOf(t, env, threeTasks))

			if err := env.GetWorkflowError(); (err == nil) != (test.want.Status == "SUCCESS") {
				t.Errorf("the workflow returned %v; want %s", err, test.want.Status)
			}
			if !reflect.DeepEqual(states.state, test.want) || !slices.Equal(notesFound, test.wantNotes) {
				t.Errorf("got %v and the notes %v; want %v and %v", states.state, notesFound, test.want, test.wantNotes)
			}
			counted, err := env.Counters().Snapshot(t.Context())
			if err != nil || counted.Counters["model_calls"] != int64(len(test.wantNotes)) {
				t.Errorf("got %v, %v; want %d calls", counted.Counters, err, len(test.wantNotes))
			}
		})
	}
}

func stepsOf(t *testing.T, env *testsuite.WorkflowEnvironment, file string) []Step {
	t.Helper()
	tasks, err := parseTasks([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	steps, err := saveTasks(t.Context(), env.Store(), "report", tasks)
	if err != nil {
		t.Fatal(err)
	}
	return steps
}

// fakeStates has the state of one workflow. Like the database, it rejects a write without a lock.
type fakeStates struct {
	mu    sync.Mutex
	state State
}

func (f *fakeStates) State(context.Context, string) (State, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state, nil
}

func (f *fakeStates) Update(ctx context.Context, _ string, change func(*State)) error {
	if _, err := temporalredis.Fence(ctx); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.state)
	return nil
}
