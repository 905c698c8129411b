package accounts

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	mock "github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

var (
	claude = mock.Account{Rules: mock.Anthropic, Requests: 1000, Tokens: 500_000, Output: 100_000, PerToken: time.Second / 150}
	gpt    = mock.Account{Rules: mock.OpenAI, Requests: 500, Tokens: 300_000, PerToken: time.Second / 150}

	short = mock.Request{Tokens: 500, Output: 300}
	read  = mock.Request{Tokens: 8000, Output: 300}
	write = mock.Request{Tokens: 1000, Output: 1500}
)

// batch describes a simulation in which two workers process a backlog of calls behind a queue limit.
type batch struct {
	account     mock.Account
	calls       int
	shapes      []mock.Request // The calls use these shapes in turn, scaled by a random factor of 0.5 to 1.5.
	concurrency int            // concurrency is the queue limit. It defaults to 20.
	beside      func(ctx context.Context, p *mock.Provider, redis *memoryStore)

	runs     int // The bounds apply to the mean of this many runs, since backoffs have jitter. 0 means one run.
	within   time.Duration
	rejected float64 // rejected is the highest allowed share of rejected requests.
}

func with(a mock.Account, change func(*mock.Account)) mock.Account {
	change(&a)
	return a
}

// The other cases of this test are in simulation_nightly_test.go.
func TestTransport_keeps_to_the_rules_of_each_provider(t *testing.T) {
	checkBatches(t, map[string]batch{
		"max_tokens counts": {account: gpt, calls: 240, shapes: []mock.Request{short}, within: 160 * time.Second, rejected: 0.02},
		"output is scarce":  {account: claude, calls: 260, shapes: []mock.Request{write}, within: 205 * time.Second, rejected: 0.02},
		"Redis hangs for a minute": {
			account: claude, calls: 200, shapes: []mock.Request{read}, beside: outage(hangs), within: 155 * time.Second, rejected: 0.02,
		},
	})
}

func checkBatches(t *testing.T, all map[string]batch) {
	t.Parallel()
	for name, b := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b.check(t)
		})
	}
}

func (b batch) check(t *testing.T) {
	var took time.Duration
	var rejected float64
	runs := max(b.runs, 1)
	for range runs {
		synctest.Test(t, func(t *testing.T) {
			d, share := b.run(t)
			took, rejected = took+d/time.Duration(runs), rejected+share/float64(runs)
		})
	}
	t.Logf("took %v, %.1f %% rejected", took.Round(time.Second), 100*rejected)
	if took > b.within || rejected > b.rejected {
		t.Errorf("want at most %v and %.0f %%", b.within, 100*b.rejected)
	}
}

// run returns how long the calls took, and the share of requests that were rejected.
func (b batch) run(t *testing.T) (took time.Duration, rejected float64) {
	provider, redis := mock.New(b.account), newMemoryStore()
	workers := []*process{newProcess(t, redis), newProcess(t, redis)}
	client := provider.Client()
	client.HTTP = &http.Client{Transport: Transport{Base: distant(provider)}}

	ctx, stop := context.WithCancel(t.Context())
	var beside, permits sync.WaitGroup
	if b.beside != nil {
		beside.Go(func() { b.beside(ctx, provider, redis) })
	}
	start, backlog := time.Now(), b.backlog()
	for permit := range cmp.Or(b.concurrency, 20) {
		permits.Go(func() {
			for call := range backlog {
				pass(time.Duration(10+permit%7) * time.Millisecond) // This is the time that Temporal needs to dispatch the activity.
				if _, err := client.Generate(workers[permit%2].activity(ctx, normal), call); err != nil {
					t.Error(err)
				}
			}
		})
	}
	permits.Wait()
	took = time.Since(start)
	stop()
	beside.Wait()

	rejections := 0
	for _, call := range provider.Calls() {
		if call.Prompt == "batch" && call.RetryAfter > 0 {
			rejections++
		}
	}
	return took, float64(rejections) / float64(rejections+b.calls)
}

func (b batch) backlog() <-chan mock.Request {
	random := rand.New(rand.NewPCG(1, 2))
	vary := func(n int) int { return n/2 + random.IntN(n) }
	backlog := make(chan mock.Request, b.calls)
	defer close(backlog)
	for i := range b.calls {
		call := b.shapes[i%len(b.shapes)]
		call.Prompt, call.Tokens, call.Output = "batch", vary(call.Tokens), vary(call.Output)
		call.MaxOutput = max(4096, 2*call.Output)
		backlog <- call
	}
	return backlog
}

func outage(fault func(context.Context) error) func(context.Context, *mock.Provider, *memoryStore) {
	return func(_ context.Context, _ *mock.Provider, redis *memoryStore) {
		pass(30 * time.Second)
		redis.setFault(fault)
		pass(time.Minute)
		redis.setFault(nil)
	}
}
