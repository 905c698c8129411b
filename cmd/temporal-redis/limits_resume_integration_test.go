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
	const enoughForAPause = 3
	var hasRecovered atomic.Bool // a success among the rejections would prevent the pause
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !hasRecovered.Load() {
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
	workflowID := f.start(batch{Size: enoughForAPause + 1})
	f.until("the account is paused", func() bool {
		_, advice := f.as("oncall", "limits resume mock")
		return strings.Contains(advice, "add --clear")
	})

	var account limitLine
	f.until("the account is listed with its pause and its waiters", func() bool {
		lines := f.limitLines("")
		account = lines[len(lines)-1]
		return account.Kind == "account" && account.Waiting == enoughForAPause+1 && account.PausedUntil != nil
	})
	if want := []bucketLine{{Name: "tokens", Left: 90_000, Size: 90_000, PerMinute: 90_000}}; !slices.Equal(account.Buckets, want) {
		t.Errorf("got %+v; want %+v", account.Buckets, want)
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
	noError(t, f.client.GetWorkflow(soon, workflowID, "").Get(soon, nil))
	f.wantNothingDenied()
}
