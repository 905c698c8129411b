package clients

import (
	"maps"
	"net/http"
	"strings"

	temporalredis "github.com/compozy/temporal-redis"
)

// Gateway returns a client for a gateway that spreads requests over several deployments.
func Gateway() *http.Client {
	return &http.Client{Transport: &temporalredis.Transport{Base: withoutRateLimits{http.DefaultTransport}}}
}

// withoutRateLimits removes the rate-limit headers, except LiteLLM's headers about your own key.
type withoutRateLimits struct{ next http.RoundTripper }

func (w withoutRateLimits) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := w.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(response.Header, func(name string, _ []string) bool {
		return strings.Contains(name, "Ratelimit") && !strings.Contains(name, "Api_key")
	})
	return response, nil
}
