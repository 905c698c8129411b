//go:build integration && nightly

package clients

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/bedrockruntime"
	"github.com/tmc/langchaingo/llms/googleai"
	"google.golang.org/api/option"
	"google.golang.org/genai"
)

const (
	prompt      = "Say hello"
	geminiReply = `{"candidates":[{"content":{"role":"model","parts":[{"text":"hello"}]},"finishReason":"STOP"}]}`
	// geminiRejection names a longer wait than the transport would choose.
	geminiRejection = `{"error":{"code":429,"status":"RESOURCE_EXHAUSTED","details":[{"retryDelay":"2s"}]}}`
)

// rejectOnce serves an API that rejects the first request. Each request must have the prompt, and a header with the key.
// At the end of the test, it checks that the request came again after at least the wait.
func rejectOnce(t *testing.T, keyHeader, rejection, reply string, wait time.Duration) (url string) {
	var mu sync.Mutex
	var arrivals []time.Time
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !strings.Contains(r.Header.Get(keyHeader), "dummy") || !strings.Contains(string(body), prompt) {
			t.Errorf("got %q with the headers %v; want the prompt and the key", body, r.Header)
		}
		mu.Lock()
		defer mu.Unlock()
		arrivals = append(arrivals, time.Now())
		w.Header().Set("Content-Type", "application/json")
		if len(arrivals) == 1 {
			w.WriteHeader(http.StatusTooManyRequests)
			_, _ = io.WriteString(w, rejection)
			return
		}
		_, _ = io.WriteString(w, reply)
	}))
	t.Cleanup(func() {
		server.Close()
		if len(arrivals) != 2 || arrivals[1].Sub(arrivals[0]) < wait {
			t.Errorf("got requests at %v; want two, %v apart", arrivals, wait)
		}
	})
	return server.URL
}

func TestGemini(t *testing.T) {
	t.Setenv("GOOGLE_GEMINI_BASE_URL", rejectOnce(t, "X-Goog-Api-Key", geminiRejection, geminiReply, 2*time.Second))
	api, err := Gemini(t.Context(), "dummy")
	must(t, err)
	runOnWorkers(t, 1, 1, func(ctx context.Context, _ int) error {
		_, err := api.Models.GenerateContent(ctx, "gemini-x", genai.Text(prompt), nil)
		return err
	})
}

func TestLangChainGemini(t *testing.T) {
	url := rejectOnce(t, "X-Goog-Api-Key", geminiRejection, geminiReply, 2*time.Second)
	api, err := LangChainGemini(t.Context(), "dummy", func(o *googleai.Options) { o.ClientOptions = append(o.ClientOptions, option.WithEndpoint(url)) })
	must(t, err)
	runOnWorkers(t, 1, 1, func(ctx context.Context, _ int) error {
		_, err := api.Call(ctx, prompt)
		return err
	})
}

func TestBedrock(t *testing.T) {
	url := rejectOnce(t, "Authorization", `{"message":"Too many requests"}`, "{}", 0)
	keys := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: "dummy", SecretAccessKey: "secret"}, nil
	})
	api := Bedrock(aws.Config{Region: "eu-west-1", Credentials: keys, BaseEndpoint: &url}, "123456789012")
	runOnWorkers(t, 1, 1, func(ctx context.Context, _ int) error {
		_, err := api.InvokeModel(ctx, &bedrockruntime.InvokeModelInput{ModelId: new("model-x"), Body: fmt.Appendf(nil, `{"prompt":%q}`, prompt)})
		return err
	})
}

func TestForEachMethod(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/users.list" {
			w.Header().Set("Retry-After", "60")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	defer server.Close()
	api := ForEachMethod("acme")
	get := func(ctx context.Context, method string) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL+"/api/"+method, nil)
		response, err := api.Do(request)
		if err != nil {
			return err
		}
		return response.Body.Close()
	}
	runOnWorkers(t, 1, 1, func(ctx context.Context, _ int) error {
		var limited sync.WaitGroup
		for range 5 { // enough to pause their account
			limited.Go(func() { _ = get(ctx, "users.list") })
		}
		limited.Wait()
		return get(ctx, "chat.postMessage")
	})
}
