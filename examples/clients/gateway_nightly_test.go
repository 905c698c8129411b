//go:build integration && nightly

package clients

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

// The first deployment allows ten requests in ten hours. With its headers, the fallback would not be reached in time.
func TestGateway(t *testing.T) {
	const calls = 20
	var served atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if served.Add(1) == 1 {
			w.Header().Set("X-Ratelimit-Limit-Requests", "10")
			w.Header().Set("X-Ratelimit-Remaining-Requests", "0")
			w.Header().Set("X-Ratelimit-Reset-Requests", "10h")
		}
	}))
	defer server.Close()
	api := Gateway()
	runOnWorkers(t, 1, 1, func(ctx context.Context, _ int) error {
		for range calls {
			request, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL, nil)
			response, err := api.Do(request)
			if err != nil {
				return err
			}
			_ = response.Body.Close()
		}
		return nil
	})
	if got := served.Load(); got != calls {
		t.Errorf("the gateway has served %d calls; want %d", got, calls)
	}
}
