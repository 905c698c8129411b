package clients

import (
	"context"
	"net/http"

	"github.com/tmc/langchaingo/llms/googleai"

	temporalredis "github.com/compozy/temporal-redis"
)

// LangChainGemini returns langchaingo's client for Gemini.
func LangChainGemini(ctx context.Context, apiKey string, options ...googleai.Option) (*googleai.GoogleAI, error) {
	client := &http.Client{Transport: withGoogleKey{key: apiKey, next: &temporalredis.Transport{}}}
	return googleai.New(ctx, append(options, googleai.WithAPIKey(apiKey), googleai.WithHTTPClient(client))...)
}

// withGoogleKey adds the key before the transport sees the request.
type withGoogleKey struct {
	key  string
	next http.RoundTripper
}

func (w withGoogleKey) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.Header.Set("X-Goog-Api-Key", w.key)
	return w.next.RoundTrip(request)
}
