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

	// These are claude and read with a twentieth of the input, which makes many runs cheap.
	smallClaude = with(claude, func(a *mock.Account) { a.Tokens /= 20 })
	smallRead   = mock.Request{Tokens: read.Tokens / 20, Output: read.Output}
)

// batch is a backlog of calls behind a queue limit, on two workers.
type batch struct {
	account     mock.Account
	calls       int
	shapes      []mock.Request // the calls take turns among them, from half to one and a half times their size
	concurrency int            // defaults to 20
	beside      func(ctx context.Context, p *mock.Provider, redis *memoryStore)

	runs     int // their mean counts, where the jitter of backoffs decides much; 0 means one
	within   time.Duration
	rejected float64 // the highest share
}

func with(a mock.Account, change func(*mock.Account)) mock.Account {
	change(&a)
	return a
}

func TestTransport_keeps_to_the_rules_of_each_provider(t *testing.T) {
	t.Parallel()
	for name, b := range map[string]batch{
		"max_tokens counts": {account: gpt, calls: 240, shapes: []mock.Request{short}, within: 160 * time.Second, rejected: 0.02},
		"headers show the moment of the request": {
			account: with(gpt, func(a *mock.Account) { a.IsEarly = true }),
			calls:   400, shapes: []mock.Request{write}, concurrency: 200, within: 310 * time.Second, rejected: 0.02,
		},
		"a counter for each minute": {
			account: with(gpt, func(a *mock.Account) { a.Rules, a.Requests, a.RequestWindow = mock.Azure, 1800, 10*time.Second }),
			calls:   200, shapes: []mock.Request{short}, within: 200 * time.Second, rejected: 0.02,
		},
		"output is scarce": {account: claude, calls: 260, shapes: []mock.Request{write}, within: 205 * time.Second, rejected: 0.02},
		"input and output in turn": {
			account: claude, calls: 240, shapes: []mock.Request{{Tokens: 15_000, Output: 200}, {Tokens: 500, Output: 3000}},
			within: 220 * time.Second, rejected: 0.02,
		},
		"cache reads do not count": {
			account: claude, calls: 200, shapes: []mock.Request{{Tokens: 500, Cached: 100_000, Output: 600}},
			within: 60 * time.Second, rejected: 0,
		},
		"a cached prompt is larger than the bucket": {
			account: with(claude, func(a *mock.Account) { a.Tokens = 30_000 }),
			calls:   40, shapes: []mock.Request{{Tokens: 300, Cached: 100_000, Output: 600}}, within: 20 * time.Second, rejected: 0,
		},
		"calls of a third of the bucket": {
			account: claude, calls: 14, shapes: []mock.Request{{Tokens: 150_000, Output: 600}}, within: 240 * time.Second, rejected: 0.15,
		},
		"streams of a minute": {
			account: with(claude, func(a *mock.Account) { a.PerToken = time.Second / 100 }),
			calls:   70, shapes: []mock.Request{{Tokens: 1000, Output: 6000, IsStream: true}}, concurrency: 40,
			within: 240 * time.Second, rejected: 0.15,
		},
		"requests are limited for each second": {
			account: with(claude, func(a *mock.Account) { a.Requests, a.RequestWindow = 120, time.Second }),
			calls:   120, shapes: []mock.Request{short}, within: 85 * time.Second, rejected: 0.1,
		},
		"hundreds of requests a second": {
			account: with(gpt, func(a *mock.Account) { a.Requests, a.RequestWindow, a.Tokens = 12_000, time.Second, 1e9 }),
			calls:   3000, shapes: []mock.Request{{Tokens: 10, Output: 30}}, concurrency: 200, within: 18 * time.Second, rejected: 0.02,
		},
		"no headers": {
			account: with(smallClaude, func(a *mock.Account) { a.IsSilent = true }),
			calls:   220, shapes: []mock.Request{smallRead}, runs: 32, within: 175 * time.Second, rejected: 0.4,
		},
		"another program uses half the key": {
			account: claude, calls: 180, shapes: []mock.Request{read}, beside: neighbor, within: 270 * time.Second, rejected: 0.02,
		},
		"overloaded for a minute": {
			account: smallClaude, calls: 80, shapes: []mock.Request{smallRead}, beside: rejectAll(529), runs: 24, within: 92 * time.Second, rejected: 0.33,
		},
		"a spend cap for a minute": {
			account: smallClaude, calls: 80, shapes: []mock.Request{smallRead}, beside: rejectAll(429), runs: 24, within: 92 * time.Second, rejected: 0.33,
		},
		"Redis hangs for a minute": {
			account: claude, calls: 200, shapes: []mock.Request{read}, beside: outage(hangs), within: 155 * time.Second, rejected: 0.02,
		},
		"Redis refuses for a minute": {
			account: claude, calls: 200, shapes: []mock.Request{read}, beside: outage(refuses), within: 155 * time.Second, rejected: 0.02,
		},
	} {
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
				pass(time.Duration(10+permit%7) * time.Millisecond) // Temporal dispatches it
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

func neighbor(ctx context.Context, p *mock.Provider, _ *memoryStore) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for ctx.Err() == nil {
		calls.Go(func() { _, _ = p.Client().Generate(ctx, read) }) // its failures are its own
		pass(1920 * time.Millisecond)
	}
}

func rejectAll(status int) func(context.Context, *mock.Provider, *memoryStore) {
	return func(_ context.Context, p *mock.Provider, _ *memoryStore) {
		pass(10 * time.Second)
		p.RejectAll(status, time.Minute)
	}
}

func outage(fault func(context.Context) error) func(context.Context, *mock.Provider, *memoryStore) {
	return func(_ context.Context, _ *mock.Provider, redis *memoryStore) {
		pass(30 * time.Second)
		redis.setFault(fault)
		pass(time.Minute)
		redis.setFault(nil)
	}
}
