package mockprovider

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Client calls a Provider, as a provider's SDK would with its retries turned off.
type Client struct {
	URL  string
	Key  string
	HTTP *http.Client
}

// Request describes a model call by its token counts.
type Request struct {
	Prompt    string // a label that identifies the call in Provider.Calls
	Tokens    int    // input tokens; the caller of a real provider learns this number from the response
	Cached    int    // further input, which the provider has in its cache
	Output    int
	MaxOutput int
	IsStream  bool // the provider sends the response headers before it generates the output
}

// requestBody is the JSON body of a call. Text pads it to a realistic length, and Model comes last, as in the requests
// of Anthropic's SDK.
type requestBody struct {
	Mock      Request `json:"mock"`
	MaxTokens int     `json:"max_tokens"`
	Text      string  `json:"text"`
	Model     string  `json:"model"`
}

// RateLimitError is a 429.
type RateLimitError struct{ RetryAfter time.Duration }

func (e *RateLimitError) Error() string {
	return fmt.Sprintf("429 Too Many Requests: retry after %v", e.RetryAfter)
}

// Generate sends r to the provider, and returns r.Tokens on success. For a 429, it returns a *RateLimitError.
func (c Client) Generate(ctx context.Context, r Request) (tokens int, err error) {
	body, err := json.Marshal(requestBody{Mock: r, MaxTokens: r.MaxOutput, Text: strings.Repeat("the ", r.Tokens+r.Cached), Model: "mock"})
	if err != nil {
		return 0, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL+"/v1/messages", bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	request.Header.Set("X-Api-Key", c.Key)
	response, err := c.HTTP.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return 0, err
	}

	switch response.StatusCode {
	case http.StatusOK:
		return r.Tokens, nil
	case http.StatusTooManyRequests:
		seconds, _ := strconv.Atoi(response.Header.Get("Retry-After")) // 0 if the header is missing
		return 0, &RateLimitError{RetryAfter: time.Duration(seconds) * time.Second}
	}
	return 0, fmt.Errorf("mockprovider: status %d", response.StatusCode)
}
