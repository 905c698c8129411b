// Command ratelimit runs 20 workflows that each call an API, which allows 5 requests in 3 seconds.
// With the argument "plain", it uses no Transport.
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
)

var httpClient = &http.Client{Transport: &temporalredis.Transport{}}

func lookUp(ctx workflow.Context, url string) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute,
		RetryPolicy:         &temporal.RetryPolicy{MaximumAttempts: 2},
	})
	return workflow.ExecuteActivity(ctx, callAPI, url).Get(ctx, nil)
}

func callAPI(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil) // the activity's context
	if err != nil {
		return err
	}
	response, err := httpClient.Do(request)
	if err != nil {
		return err
	}
	_ = response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the API responded with %s", response.Status)
	}
	return nil
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "plain" {
		httpClient = http.DefaultClient
	}
	var rejected atomic.Int32
	api := httptest.NewServer(rateLimitedAPI(&rejected))
	defer api.Close()

	ctx := context.Background()
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{}) // uses the Redis at REDIS_URL
	check(err)
	c, err := client.Dial(client.Options{
		HostPort: os.Getenv("TEMPORAL_ADDRESS"), // localhost:7233 if unset
		Plugins:  []client.Plugin{plugin},       // the client's workers get it too
		Logger:   slog.New(slog.DiscardHandler),
	})
	check(err)
	w := worker.New(c, "lookups", worker.Options{})
	w.RegisterWorkflow(lookUp)
	w.RegisterActivity(callAPI)
	check(w.Start())

	runs := make([]client.WorkflowRun, 20)
	for i := range runs {
		runs[i], err = c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{TaskQueue: "lookups"}, lookUp, api.URL)
		check(err)
	}
	succeeded := 0
	for _, run := range runs {
		if run.Get(ctx, nil) == nil {
			succeeded++
		}
	}
	fmt.Printf("%d of %d workflows succeeded, and %d requests got a 429\n", succeeded, len(runs), rejected.Load())

	w.Stop()
	c.Close()
	check(plugin.Close(ctx))
}

// rateLimitedAPI stands for a partner's API or a model provider.
func rateLimitedAPI(rejected *atomic.Int32) http.HandlerFunc {
	var mu sync.Mutex
	var left int
	var reset time.Time
	return func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if time.Now().After(reset) {
			left, reset = 5, time.Now().Add(3*time.Second)
		}
		left--
		w.Header().Set("X-RateLimit-Limit", "5")
		w.Header().Set("X-RateLimit-Remaining", fmt.Sprint(max(left, 0)))
		w.Header().Set("X-RateLimit-Reset", fmt.Sprint(time.Until(reset).Seconds()))
		if left < 0 {
			rejected.Add(1)
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
