package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

// What the manual promises.
const (
	reachesAllWorkers = time.Second      // a backoff or an override
	burst             = 10 * time.Second // of tokens, which an unused budget saves up
)

// record is what the provider saw, and when the story intervened.
type record struct {
	calls             mockprovider.Calls
	chatSent, lowered time.Time
}

// check compares the record with what the example claims, and prints both.
func (r record) check(out io.Writer) (err error) {
	report := func(ok bool, format string, args ...any) {
		word := "ok  "
		if !ok {
			word = "FAIL"
			err = errors.New("a check failed")
		}
		_, _ = fmt.Fprintf(out, word+"  "+format+"\n", args...)
	}
	_, _ = fmt.Fprintln(out)

	accepted := len(r.calls) - r.calls.Rejected()
	report(accepted == batchSize+1, "the provider served %d calls for %d documents and one chat", accepted, batchSize)
	most := r.mostInFlight(time.Time{})
	report(most <= limit.Concurrency, "at most %d calls were in flight, of %d workers together", most, workers)
	ahead, allowed := r.aheadOfBudget(), tokensIn(burst)+limit.Concurrency*largestCall
	report(ahead <= allowed, "the workers were at most %d tokens ahead of the budget; its burst and the calls in flight allow %d", ahead, allowed)

	chat := slices.IndexFunc(r.calls, isChat)
	overtaken := len(r.calls) - chat - 1 - r.calls[chat:].Rejected()
	report(overtaken >= batchSize/3, "the chat overtook %d calls of the batch, and started after %v",
		overtaken, r.calls[chat].At.Sub(r.chatSent).Round(100*time.Millisecond))

	during, latest := r.calls.DuringRetryAfter()
	report(r.calls.Rejected() > 0 && latest <= reachesAllWorkers,
		"a 429 paused all workers: %d calls were already on their way, the last for %v", during, latest.Round(time.Millisecond))
	most = r.mostInFlight(r.lowered.Add(reachesAllWorkers))
	report(most > 0 && most <= lowerLimit, "after `limits set`, at most %d calls were in flight", most)
	return err
}

// mostInFlight returns the most calls in flight when one was accepted after a time.
func (r record) mostInFlight(after time.Time) (most int) {
	for _, call := range r.calls {
		if call.At.After(after) && call.RetryAfter == 0 {
			most = max(most, call.InFlight)
		}
	}
	return most
}

// aheadOfBudget returns the most by which the tokens used since the first call exceeded the refill.
func (r record) aheadOfBudget() (most int) {
	used := 0
	for _, call := range r.calls {
		if call.RetryAfter == 0 {
			used += call.Tokens
			most = max(most, used-tokensIn(call.At.Sub(r.calls[0].At)))
		}
	}
	return most
}

func tokensIn(d time.Duration) int { return int(d.Minutes() * float64(limit.TokensPerMinute)) }
