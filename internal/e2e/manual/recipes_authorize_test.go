package manual

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/web"
)

// authorizeWith follows the advice of docs/frontend.md on failed lookups.
func authorizeWith(lookUp func(r *http.Request, workflowID string) (bool, error)) func(*http.Request, string) error {
	return func(r *http.Request, workflowID string) error {
		isAllowed, err := lookUp(r, workflowID)
		if err != nil {
			return fmt.Errorf("%w: %w", notifier.ErrUnavailable, err) // 503: the browser tries again
		}
		if !isAllowed {
			return errors.New("the user may not watch this workflow") // 403: the browser gives up
		}
		return nil
	}
}

func TestRecipeForAuthorizeLetsBrowsersRetryAFailedLookup(t *testing.T) {
	t.Parallel()
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		Redis:       temporalredis.RedisOptions{URL: "embedded://" + t.Name()},
		Environment: func(string) (string, bool) { return "", false },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = plugin.Close(t.Context()) }()
	hub, err := plugin.Subscriber(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	for want, lookupErr := range map[int]error{
		http.StatusForbidden:          nil,
		http.StatusServiceUnavailable: status.Error(codes.Unavailable, "the service is restarting"),
	} {
		lookUp := func(*http.Request, string) (bool, error) { return false, lookupErr }
		handler, err := web.NewHandler(hub, web.Options{Authorize: authorizeWith(lookUp)})
		if err != nil {
			t.Fatal(err)
		}
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/workflow?id=order-17", http.NoBody))
		if response.Code != want {
			t.Errorf("after a lookup with the error %v, got status %d; want %d", lookupErr, response.Code, want)
		}
	}
}
