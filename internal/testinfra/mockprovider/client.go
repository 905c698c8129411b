package mockprovider

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Client calls a Provider, as a provider's SDK would.
type Client struct {
	url  string
	http *http.Client
}

// Request is a model call.
type Request struct {
	Prompt string
	Tokens int // that it will use; the caller of a real provider learns this from the response
}

// RateLimitError is a 429.
type RateLimitError struct{ RetryAfter time.Duration }

func (e *RateLimitError) Error() string {
	return fmt.Sprintf("429 Too Many Requests: retry after %v", e.RetryAfter)
}

// Generate returns the tokens that the call has used. The error of a 429 is a *RateLimitError.
func (c Client) Generate(ctx context.Context, r Request) (tokens int, err error) {
	query := url.Values{"prompt": {r.Prompt}, "tokens": {strconv.Itoa(r.Tokens)}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+"?"+query.Encode(), nil)
	if err != nil {
		return 0, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()

	switch response.StatusCode {
	case http.StatusOK:
		return r.Tokens, nil
	case http.StatusTooManyRequests:
		seconds, err := strconv.Atoi(response.Header.Get("Retry-After"))
		if err != nil {
			return 0, fmt.Errorf("mockprovider: read Retry-After: %w", err)
		}
		return 0, &RateLimitError{RetryAfter: time.Duration(seconds) * time.Second}
	}
	return 0, fmt.Errorf("mockprovider: %s", response.Status)
}
