package limits

import (
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/screen/view"
)

func TestLimitTable_fits_80_columns_and_escapes_names(t *testing.T) {
	t.Parallel()
	const name = "tenant/注文\x1b[2J/8d0f5c1e-6a52-4c0b-9d7e-3f1b2a4c5d6e"
	now := time.Now()
	override := &limitadmin.Override{Value: 5, By: "alex\r@" + strings.Repeat("host", 8), At: now}
	status := limitadmin.Status{Kind: limits.Queue, Name: name, Concurrency: override, Pause: override, Reason: limits.Paused}
	clitest.WantFit(t, limitTable([]view.Limit{{Status: status}}, cli.HelpWidth, now), cli.Quoted(name), cli.Quoted(override.By), "set to 5", "state paused")
}

func TestLimitTable_has_a_limit_that_nobody_uses_last(t *testing.T) {
	t.Parallel()
	typo := limitadmin.Status{Kind: limits.Queue, Name: "antropic", Reason: limits.Paused, Pause: &limitadmin.Override{By: "kim"}}
	used := limitadmin.Status{Kind: limits.Queue, Name: "email", Workers: make([]limitadmin.Worker, 1)}
	table := limitTable([]view.Limit{{Status: typo}, {Status: used}}, cli.HelpWidth, time.Now())
	if strings.Index(table, "antropic") < strings.Index(table, "email") {
		t.Errorf("got the table\n%s\nwant the limit that is in use first", table)
	}
}

func TestLimits_says_what_the_requests_of_an_account_wait_for(t *testing.T) {
	t.Parallel()
	for cause, want := range map[string]string{
		"requests":           "waiting for room in the provider's limit on requests",
		"paused after a 429": "requests wait: paused after a 429",
	} {
		if got := whyRequestsWait(&limitadmin.AccountStatus{Cause: cause, Buckets: []limitadmin.Bucket{{Name: "requests"}}}); got != want {
			t.Errorf("got %q; want %q", got, want)
		}
	}
}
