package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/examples/internal/runner"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

// reachesAllWorkers is the documented time within which a pause or an override takes effect on all workers.
const reachesAllWorkers = time.Second

// record has the calls that the provider received, and the times at which the example sent the chat and lowered the
// limit.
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
	further := r.furtherRejections()
	list.Check(further == 0, "the calls had %d input tokens, and the provider's bucket holds %d; it rejected %d after the story's 429",
		r.tokens(), account.Tokens, further)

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

// furtherRejections counts the 429s of calls that were sent after the first 429 had reached all workers. The story's 429
// empties the provider's bucket, so the calls that are already on their way may be rejected too.
func (r record) furtherRejections() int {
	first := slices.IndexFunc(r.calls, func(call mockprovider.Call) bool { return call.RetryAfter > 0 })
	if first < 0 {
		return 0
	}
	known := r.calls[first].At.Add(reachesAllWorkers)
	return slices.DeleteFunc(slices.Clone(r.calls), func(call mockprovider.Call) bool { return !call.At.After(known) }).Rejected()
}

// underLowerLimit returns the calls that were made under the lowered limit. It skips the first calls after the
// override, because their activities may have started under the old limit.
func (r record) underLowerLimit() mockprovider.Calls {
	first := slices.IndexFunc(r.calls, func(call mockprovider.Call) bool { return call.At.Sub(r.lowered) > reachesAllWorkers })
	if first < 0 {
		return nil
	}
	return r.calls[min(first+limit.Concurrency, len(r.calls)):]
}

// mostInFlight returns the highest number of concurrent calls that the provider saw when it accepted a call.
func mostInFlight(calls mockprovider.Calls) (most int) {
	for _, call := range calls {
		if call.RetryAfter == 0 {
			most = max(most, call.InFlight)
		}
	}
	return most
}

// tokens returns the sum of the input tokens of all accepted calls.
func (r record) tokens() (sum int) {
	for _, call := range r.calls {
		if call.RetryAfter == 0 {
			sum += call.Tokens
		}
	}
	return sum
}
