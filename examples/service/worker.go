package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
)

const (
	mainQueue         = "summaries"
	llmQueue          = "llm"
	maxCalls          = 10 // concurrent LLM calls, over all workers
	maxCallsPerTenant = 3
)

func runWorker(ctx context.Context, c client.Client, _ *temporalredis.Plugin) error {
	model := &llm{url: os.Getenv("LLM_URL"), key: os.Getenv("LLM_KEY")}
	if model.url == "" {
		return errors.New("set LLM_URL to the address of the LLM API")
	}
	workflows := worker.New(c, mainQueue, worker.Options{}) // RunLocked needs a task queue without a limit
	workflows.RegisterWorkflow(summarizeDocument)
	if err := workflows.Start(); err != nil {
		return err
	}
	defer workflows.Stop()

	calls := worker.New(c, llmQueue, worker.Options{WorkerStopTimeout: stopTimeout}) // running calls may finish
	calls.RegisterActivity(model)
	stop := make(chan any)
	context.AfterFunc(ctx, func() { close(stop) })
	return calls.Run(stop)
}

type document struct {
	Name       string   `json:"name"`
	Paragraphs []string `json:"paragraphs"`
}

// lockName hashes the document's name, because the names of locks appear in Redis' keys, events and errors,
// unencrypted. Someone who guesses a name can still verify it against the hash, so use the document's id if you have
// one.
func (d document) lockName(tenant string) string {
	return fmt.Sprintf("document/%s/%.16x", tenant, sha256.Sum256([]byte(tenant+"/"+d.Name)))
}

// summarizeDocument summarizes all paragraphs concurrently. Workflows for the same document take turns.
func summarizeDocument(ctx workflow.Context, tenant string, doc document, prompt temporalredis.Ref) ([]string, error) {
	summary := make([]string, len(doc.Paragraphs))
	err := temporalredis.RunLocked(ctx, doc.lockName(tenant), func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
			TaskQueue:           llmQueue,
			StartToCloseTimeout: 2 * time.Minute,
			RetryPolicy:         &temporal.RetryPolicy{MaximumAttempts: 5}, // waiting for a limit uses no attempt
		})
		ctx = temporalredis.WithConfig(ctx, prompt)
		ctx = temporalredis.WithLimit(ctx, "tenant/"+tenant, maxCallsPerTenant)
		var calls []workflow.Future
		for i, paragraph := range doc.Paragraphs {
			task := temporalredis.WithTask(ctx, fmt.Sprintf("paragraph-%d", i+1))
			calls = append(calls, workflow.ExecuteActivity(task, new(llm).Summarize, paragraph))
		}
		for i, call := range calls {
			if err := call.Get(ctx, &summary[i]); err != nil {
				return err
			}
		}
		return nil
	})
	return summary, err
}

// httpClient keeps all workers within the rate limits of the LLM API. Pass it to your provider's SDK.
var httpClient = &http.Client{Transport: &temporalredis.Transport{}}

type llm struct{ url, key string }

// Summarize is the activity that calls the LLM API.
func (l *llm) Summarize(ctx context.Context, paragraph string) (string, error) {
	instructions, err := temporalredis.Config[string](ctx)
	if err != nil {
		return "", err
	}
	body, _ := json.Marshal(map[string]any{"instructions": instructions, "input": paragraph}) // encoding strings cannot fail
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, l.url, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header.Set("Authorization", "Bearer "+l.key)
	response, err := httpClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("the LLM API responded with %s", response.Status)
	}
	var reply struct{ Output string }
	err = json.NewDecoder(response.Body).Decode(&reply)
	return reply.Output, err
}
