//go:build integration

package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

func TestLimitsResume_ends_the_pause_of_an_account(t *testing.T) {
	t.Parallel()
	const calls = 4
	var hasRecovered atomic.Bool
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !hasRecovered.Load() {
			// A used-up limit pauses the account with one rejection. A series of rejections would not be reliable, because
			// the account can lose count of the series when Redis replies slowly.
			w.Header().Set("X-Ratelimit-Limit-Requests", "600")
			w.Header().Set("X-Ratelimit-Remaining-Requests", "0")
			w.Header().Set("Retry-After", "240")
			w.Header().Set("X-Ratelimit-Limit-Tokens", "90000")
			w.Header().Set("X-Ratelimit-Remaining-Tokens", "90000")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	t.Cleanup(provider.Close)
	models := mockprovider.Client{URL: provider.URL, HTTP: &http.Client{Transport: &temporalredis.Transport{}}}
	f := newFleet(t)
	f.code = func(ctx context.Context) error {
		_, err := models.Generate(ctx, mockprovider.Request{Tokens: 10})
		return err
	}
	f.startWorker()
	workflowID := f.start(batch{Size: calls})
	f.until("the account is paused", func() bool {
		_, advice := f.as("oncall", "limits resume mock")
		return strings.Contains(advice, "add --clear")
	})

	var account limitLine
	f.until("the account is listed with its pause and its waiters", func() bool {
		lines := f.limitLines("")
		account = lines[len(lines)-1]
		return account.Kind == "account" && account.Waiting == calls && account.PausedUntil != nil
	})
	tokens := bucketLine{Name: "tokens", Left: 90_000, Size: 90_000, PerMinute: 90_000}
	if len(account.Buckets) != 2 || !slices.Contains(account.Buckets, tokens) {
		t.Errorf("got %+v; want the requests and %+v", account.Buckets, tokens)
	}
	table, _ := f.as("viewer", "limits")
	t.Log("\n" + table)
	if !strings.Contains(table, account.Name) || !strings.Contains(table, "90k") {
		t.Errorf("got\n%swant the account, with its tokens", table)
	}

	hasRecovered.Store(true)
	if out, warnings := f.as("oncall", "limits resume mock --clear"); !strings.HasPrefix(out, "resumed the account") || warnings != "" {
		t.Errorf("got %q and %q; want the account resumed, and no warning", out, warnings)
	}
	soon, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, f.client.GetWorkflow(soon, workflowID, "").Get(soon, nil))
	f.wantNothingDenied()
}
