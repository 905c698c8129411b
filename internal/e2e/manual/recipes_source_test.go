package manual

import (
	"context"
	"encoding/json"
	"sync"
	"testing"
	"time"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
)

func publishPrompt(ctx context.Context, store *redisstate.Store, id string, prompt Prompt) (temporalredis.Ref, error) {
	text, err := json.Marshal(prompt)
	if err != nil {
		return temporalredis.Ref{}, err
	}
	entry := temporalredis.Entry{ID: id, Value: json.RawMessage(text)}
	ref, err := store.RefOf(entry)
	if err != nil {
		return ref, err
	}
	if err := insertVersion(ctx, ref.ID, string(ref.Digest), text); err != nil { // keeps the earlier versions
		return ref, err
	}
	_, err = store.Set(ctx, entry)
	return ref, err
}

func restorePrompt(ctx context.Context, key temporalredis.Key) (temporalredis.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // ctx lacks the caller's deadline
	defer cancel()
	// Without a digest, select the newest version. Wrap temporalredis.ErrNotFound if there is none.
	text, err := selectVersion(ctx, key.ID, string(key.Digest))
	return temporalredis.Entry{Value: json.RawMessage(text)}, err
}

// promptVersions stands in for a table. It has the JSON by id and digest, and the newest also by its id alone.
var promptVersions sync.Map

func insertVersion(_ context.Context, id, digest string, text []byte) error {
	promptVersions.Store([2]string{id, digest}, text)
	promptVersions.Store([2]string{id, ""}, text)
	return nil
}

func selectVersion(_ context.Context, id, digest string) ([]byte, error) {
	row, _ := promptVersions.Load([2]string{id, digest})
	if text, found := row.([]byte); found {
		return text, nil
	}
	return nil, temporalredis.ErrNotFound
}

func TestRecipe_of_the_Source_restores_each_version_of_a_prompt(t *testing.T) {
	t.Parallel()
	var options temporalredis.Options
	restoreAndOffload(&options)
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: options})
	env.RegisterActivity(RunPrompt)
	store, err := env.Plugin().Store(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	old, errOld := publishPrompt(t.Context(), store, "prompt/review", Prompt{Instructions: "Review this."})
	edited, errEdited := publishPrompt(t.Context(), store, "prompt/review", Prompt{Instructions: "Review this twice."})
	if errOld != nil || errEdited != nil {
		t.Fatal(errOld, errEdited)
	}
	env.FlushRedis()
	env.RegisterDelayedCallback(func() { env.SignalWorkflow("approved", nil) }, time.Hour)
	env.ExecuteWorkflow(Review, old)

	if err := env.GetWorkflowError(); err != nil {
		t.Errorf("a workflow that began before the edit has failed: %v", err)
	}
	if current, err := store.Get(t.Context(), redisstate.ID(old.ID)); err != nil || current.Ref != edited {
		t.Errorf("by id: got %v, %v; want the edited prompt", current.Ref, err)
	}
}
