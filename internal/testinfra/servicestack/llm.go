package servicestack

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"golang.org/x/time/rate"
)

// The rate limit of the mock LLM API.
const (
	requestsPerSecond = 5
	requestBurst      = 50
)

// mockLLM returns a rate-limited handler that responds with the first sentence of its input. Package mockprovider
// cannot be used here, because it only counts tokens and returns no text.
func mockLLM(think func(ctx context.Context, input string)) http.Handler {
	limit := rate.NewLimiter(requestsPerSecond, requestBurst)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request struct{ Instructions, Input string }
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil || request.Instructions == "" {
			http.Error(w, "send JSON with instructions and input", http.StatusBadRequest)
			return
		}
		if !limit.Allow() {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "too many requests", http.StatusTooManyRequests)
			return
		}
		think(r.Context(), request.Input)
		sentence, _, _ := strings.Cut(request.Input, ".")
		_ = json.NewEncoder(w).Encode(map[string]string{"output": sentence + "."}) // the client may have disconnected
	})
}
