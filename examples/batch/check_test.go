package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

// goodRecord has a call each second, the chat as call 15, a 429 as call 20, and the lower limit from call 30 on.
func goodRecord() (r record) {
	at := time.Unix(0, 0)
	for range batchSize + 2 {
		r.calls = append(r.calls, mockprovider.Call{At: at, Tokens: smallestCall, InFlight: lowerLimit})
		at = at.Add(time.Second)
	}
	r.calls[15].Prompt = chatPrompt
	r.calls[20].RetryAfter = time.Second
	r.chatSent, r.lowered = r.calls[14].At, r.calls[30].At
	return r
}

func TestCheck_accepts_a_429_for_a_call_that_was_on_its_way(t *testing.T) {
	t.Parallel()
	r := goodRecord()
	onItsWay := mockprovider.Call{At: r.calls[20].At.Add(50 * time.Millisecond), RetryAfter: 500 * time.Millisecond}
	r.calls = slices.Insert(r.calls, 21, onItsWay)
	var out strings.Builder
	if err := r.check(&out); err != nil {
		t.Errorf("%v\n%s", err, &out)
	}
}

func TestCheck_fails_each_claim_that_the_record_contradicts(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := goodRecord().check(&out); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	for claim, contradict := range map[string]func(mockprovider.Calls){
		"the provider served":  func(calls mockprovider.Calls) { calls[21].RetryAfter = time.Second },
		"at most 7 calls":      func(calls mockprovider.Calls) { calls[5].InFlight = limit.Concurrency + 1 },
		"the calls had":        func(calls mockprovider.Calls) { calls[5].RetryAfter = time.Second },
		"the chat overtook":    func(calls mockprovider.Calls) { calls[15].Prompt, calls[batchSize].Prompt = "", chatPrompt },
		"a 429 paused":         func(calls mockprovider.Calls) { calls[20].RetryAfter = 5 * time.Second },
		"after `limits set`, ": func(calls mockprovider.Calls) { calls[40].InFlight = lowerLimit + 1 },
	} {
		r := goodRecord()
		contradict(r.calls)
		out.Reset()
		if err := r.check(&out); err == nil || !strings.Contains(out.String(), "FAIL  "+claim) {
			t.Errorf("got %v; want %q to fail:\n%s", err, claim, &out)
		}
	}
}
