package clients

import (
	"context"
	"net/http"

	"google.golang.org/genai"

	temporalredis "github.com/compozy/temporal-redis"
)

// Gemini returns a client of Google's SDK.
func Gemini(ctx context.Context, apiKey string) (*genai.Client, error) {
	return genai.NewClient(ctx, &genai.ClientConfig{
		Backend:    genai.BackendGeminiAPI,
		APIKey:     apiKey,
		HTTPClient: &http.Client{Transport: &temporalredis.Transport{}},
	})
}
