package main

import (
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/alicebob/miniredis/v2"
	"github.com/mattn/go-runewidth"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/locking"
)

func TestLimits_explains_wrong_usage(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"limits sett a 5":                       `unknown command "sett"`,
		"limits set a":                          "give the new concurrency",
		"limits set a 0":                        "use limits pause",
		"limits set a five":                     `"five"; use a number from 1 to 10000`,
		"limits set a 10001":                    "from 1 to 10000",
		"limits set a --tokens-per-minute 0":    "use at least 1",
		"limits set a 5 --for 0":                "use at least 1s",
		"limits set a --tokens-per-minute 1,5M": "such as 400000",
		"limits pause a --for 30":               "such as 90s",
		"limits pause a --for -1m":              "use at least 1s",
		"limits pause a --kind lock":            "use queue or limit",
		"limits pause":                          "accepts 1 arg",
		"limits reset a --tokens-per-minute5":   "unknown flag",
		"locks release":                         "accepts 1 arg",
	} {
		if code, _, errs := runCLI(t, nil, strings.Fields(args)...); code != exitUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: got exit code %d, errors %q; want %q", args, code, errs, want)
		}
	}
}

func TestLimits_needs_the_main_Redis_besides_lock_masters(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_LOCK_URLS": "redis://" + miniredis.RunT(t).Addr()}
	if code, _, errs := runCLI(t, env, "limits", "pause", "a"); code != exitFailed || !strings.Contains(errs, "set REDIS_URL") {
		t.Errorf("got exit code %d, errors %q; want to be asked for REDIS_URL", code, errs)
	}
}

func TestLimits_help_fits_the_terminal(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"limits", "limits set", "limits pause", "limits resume", "limits reset", "locks release"} {
		_, out, _ := runCLI(t, nil, strings.Fields(command+" --help")...)
		wantFit(t, out, "temporal-redis "+command)
	}
}

func TestTables_fit_80_columns_and_escape_names(t *testing.T) {
	t.Parallel()
	const name = "tenant/注文\x1b[2J/8d0f5c1e-6a52-4c0b-9d7e-3f1b2a4c5d6e"
	now := time.Now()
	override := &limits.Override{Value: 5, By: "alex\r@" + strings.Repeat("host", 8), At: now}
	status := limits.Status{ID: limits.ID{Kind: limits.Queue, Name: name}, Concurrency: override, Pause: override, Reason: limits.Paused}
	wantFit(t, limitTable([]view.Limit{{Status: status}}, helpWidth, now), quoted(name), quoted(override.By), "set to 5", "state paused")

	held := locking.Held{Resource: name, Holder: "worker\a/1", Owner: locking.Owner{WorkflowID: name}, Fence: 1795891200123456}
	wantFit(t, lockTable([]locking.Held{held}, "", helpWidth), "workflow "+quoted(name), "fence 1795891200123456")
}

// wantFit checks that a text has the parts, no line that a terminal would break, and no control characters.
func wantFit(t *testing.T, text string, parts ...string) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		if runewidth.StringWidth(line) > helpWidth || strings.ContainsFunc(line, unicode.IsControl) {
			t.Errorf("got the line %q; want at most %d printable columns", line, helpWidth)
		}
	}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("got\n%swant %s in it", text, part)
		}
	}
}

func TestLimitTable_has_a_limit_that_nobody_uses_last(t *testing.T) {
	t.Parallel()
	typo := limits.Status{ID: limits.ID{Kind: limits.Queue, Name: "antropic"}, Reason: limits.Paused, Pause: &limits.Override{By: "kim"}}
	used := limits.Status{ID: limits.ID{Kind: limits.Queue, Name: "email"}, Workers: make([]limits.Worker, 1)}
	table := limitTable([]view.Limit{{Status: typo}, {Status: used}}, helpWidth, time.Now())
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
		if got := whyRequestsWait(&limits.AccountStatus{Cause: cause, Buckets: []limits.Bucket{{Name: "requests"}}}); got != want {
			t.Errorf("got %q; want %q", got, want)
		}
	}
}
