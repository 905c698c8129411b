package mockprovider

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestProvider_rejects_what_does_not_fit_into_its_bucket(t *testing.T) {
	t.Parallel()
	p := Start(60, 0) // a token a second
	defer p.Close()
	if used, err := p.Client().Generate(t.Context(), Request{Tokens: 60}); used != 60 || err != nil {
		t.Fatalf("got %d, %v; want the whole bucket", used, err)
	}
	_, err := p.Client().Generate(t.Context(), Request{Tokens: 50})
	limited, ok := errors.AsType[*RateLimitError](err)
	if !ok || limited.RetryAfter <= minRetryAfter || limited.RetryAfter > 50*time.Second {
		t.Errorf("got %v; want a 429 until there are 50 tokens", err)
	}
	if rejected, use := p.Calls().Rejected(), p.BudgetUse(); rejected != 1 || use != 1 {
		t.Errorf("got %d rejected calls and a use of %v; want 1 and 1", rejected, use)
	}
}

func TestBudgetUse_counts_what_a_full_bucket_loses(t *testing.T) {
	t.Parallel()
	p := New(Account{Tokens: 100})
	p.admit(Request{Tokens: 50})
	p.tokens.refilledAt = p.tokens.refilledAt.Add(-time.Hour)
	if got, want := p.BudgetUse(), 50.0/(60*100); got > want || got < want/2 {
		t.Errorf("got %v; want %v", got, want)
	}
}

func TestProvider_counts_by_its_rules(t *testing.T) {
	t.Parallel()
	call := Request{Tokens: 1000, Cached: 5000, MaxOutput: 4000}
	for _, c := range []struct {
		rules        Rules
		header, want string
	}{
		{Anthropic, "anthropic-ratelimit-input-tokens-remaining", "59000"},
		{OpenAI, "x-ratelimit-remaining-tokens", "54000"},
		{Azure, "x-ratelimit-remaining-tokens", "50000"},
	} {
		synctest.Test(t, func(t *testing.T) { // time stands still, so nothing refills
			p := New(Account{Rules: c.rules, Requests: 60, Tokens: 60_000, Output: 60_000})
			p.admit(call)
			if got := p.limitHeaders().Get(c.header); got != c.want {
				t.Errorf("rules %d: %s is %q; want %q", c.rules, c.header, got, c.want)
			}
		})
	}
}

func TestDuringRetryAfter_measures_from_the_first_429_that_still_lasts(t *testing.T) {
	t.Parallel()
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	calls := Calls{{At: at(0), RetryAfter: 5 * time.Second}, {At: at(1), RetryAfter: 5 * time.Second}, {At: at(4)}, {At: at(6)}}
	if n, latest := calls.DuringRetryAfter(); n != 2 || latest != 4*time.Second {
		t.Errorf("got %d calls, the latest after %v; want 2 and 4s", n, latest)
	}
}
