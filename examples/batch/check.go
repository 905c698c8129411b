package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/examples/internal/runner"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

// reachesAllWorkers is what the manual promises for a pause and for an override.
const reachesAllWorkers = time.Second

// record is what the provider saw, and when the story intervened.
type record struct {
	calls             mockprovider.Calls
	chatSent, lowered time.Time
}

// check compares the record with what the example claims, and prints both.
func (r record) check(out io.Writer) error {
	list := runner.Checklist{Out: out}
	_, _ = fmt.Fprintln(out)

	accepted := len(r.calls) - r.calls.Rejected()
	list.Check(accepted == batchSize+1, "the provider served %d calls for %d documents and one chat", accepted, batchSize)
	most := mostInFlight(r.calls)
	list.Check(most <= limit.Concurrency, "at most %d calls were in flight, of %d workers together", most, workers)
	list.Check(r.calls.Rejected() <= 1, "the calls had %d input tokens, and the provider's bucket holds %d; it rejected %d besides the story's 429",
		r.tokens(), account.Tokens, r.calls.Rejected()-1)

	chat := slices.IndexFunc(r.calls, isChat)
	overtaken := len(r.calls) - chat - 1 - r.calls[chat:].Rejected()
	list.Check(overtaken >= batchSize/3, "the chat overtook %d calls of the batch, and started after %v",
		overtaken, r.calls[chat].At.Sub(r.chatSent).Round(100*time.Millisecond))

	during, latest := r.calls.DuringRetryAfter()
	list.Check(r.calls.Rejected() > 0 && latest <= reachesAllWorkers,
		"a 429 paused all workers: %d calls were already on their way, the last for %v", during, latest.Round(time.Millisecond))
	most = mostInFlight(r.underLowerLimit())
	list.Check(most > 0 && most <= lowerLimit, "after `limits set`, at most %d calls were in flight", most)
	return list.Err
}

// underLowerLimit returns the calls after the override, without those whose activities may have started before it.
func (r record) underLowerLimit() mockprovider.Calls {
	first := slices.IndexFunc(r.calls, func(call mockprovider.Call) bool { return call.At.Sub(r.lowered) > reachesAllWorkers })
	if first < 0 {
		return nil
	}
	return r.calls[min(first+limit.Concurrency, len(r.calls)):]
}

// mostInFlight returns the most calls in flight when one was accepted.
func mostInFlight(calls mockprovider.Calls) (most int) {
	for _, call := range calls {
		if call.RetryAfter == 0 {
			most = max(most, call.InFlight)
		}
	}
	return most
}

// tokens returns the input of all accepted calls.
func (r record) tokens() (sum int) {
	for _, call := range r.calls {
		if call.RetryAfter == 0 {
			sum += call.Tokens
		}
	}
	return sum
}
