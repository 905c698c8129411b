//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/accounts"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// fleetAccountRows measure many workers that share one account. They also log the load that tracking the account puts
// on Redis.
func fleetAccountRows() []harness.Row {
	all := &once[loadResults]{measure: measureFleetAccount}
	return []harness.Row{
		{
			Key: "fleet_account", Target: harness.AtMost(0.02),
			How: "share of requests that get a 429 while 300 workers wait for one account that reports its limit of 20 requests a second: " +
				"the `Transport`; two retries as in the providers' SDKs",
			Run: all.row(func(r loadResults) harness.Outcome {
				return harness.OursOnly(harness.Part, []harness.Pair{{Ours: r[withTransport].rejected, Theirs: r[withSDKRetries].rejected}})
			}),
		},
		{
			Key: "fleet_account_use", Target: harness.AtLeast(0.9), How: "share of that limit that they use",
			Run: all.row(func(r loadResults) harness.Outcome {
				return harness.OursOnly(harness.Part, []harness.Pair{{Ours: r[withTransport].use, Theirs: r[withSDKRetries].use}})
			}),
		},
	}
}

func measureFleetAccount(ctx context.Context, env *harness.Env) (loadResults, error) {
	const plenty = 1_000_000
	results := loadResults{}
	for _, f := range []accountFleet{
		{variant: withTransport, workers: 300, callersEach: 2, limitPerSecond: 20, seconds: 30},
		{variant: withSDKRetries, workers: 300, callersEach: 2, limitPerSecond: 20, seconds: 10},
		{variant: "room, few requests", workers: 30, callersEach: 1, limitPerSecond: plenty, latency: time.Second, seconds: 5},
		{variant: "room, many requests", workers: 30, callersEach: 5, limitPerSecond: plenty, latency: 100 * time.Millisecond, seconds: 5},
	} {
		err := env.Scope(func(env *harness.Env) (err error) {
			results[f.variant], err = f.measure(ctx, env)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.variant, err)
		}
	}
	return results, nil
}

// accountFleet describes simulated workers that call one provider account in a loop, without Temporal. Each worker has
// its own Redis connections, with 2 ms of added latency, and its own copy of the account's state.
type accountFleet struct {
	variant              variant
	workers, callersEach int
	limitPerSecond       int
	latency              time.Duration // the mean duration of a call
	seconds              int
}

func (f accountFleet) measure(ctx context.Context, env *harness.Env) (loadFigures, error) {
	server, admin, err := env.Redis(ctx, 1)
	if err != nil {
		return loadFigures{}, err
	}
	provider := mockprovider.New(mockprovider.Account{
		Rules: mockprovider.OpenAI, Tokens: 2e9,
		Requests: 60 * f.limitPerSecond, RequestWindow: 10 * time.Second, PerToken: f.latency / meanOutput,
	})
	var callers sync.WaitGroup
	defer callers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for range env.Size(f.workers, 10) {
		inActivity, err := newDistantWorker(ctx, env, server)
		if err != nil {
			return loadFigures{}, err
		}
		for range f.callersEach {
			callers.Go(func() { f.call(inActivity, provider.Client()) })
		}
	}

	if err := sleep(ctx, time.Duration(env.Size(5, 1))*time.Second); err != nil { // until the initial burst is used up
		return loadFigures{}, err
	}
	earlier, began := len(provider.Calls()), time.Now()
	cost, err := scriptCostDuring(ctx, admin, time.Duration(env.Size(f.seconds, 1))*time.Second)
	if err != nil {
		return loadFigures{}, err
	}
	all, seconds := provider.Calls(), time.Since(began).Seconds()
	sent := float64(max(len(all)-earlier, 1))
	env.Logf("%s, %d workers: %.0f requests, %.0f scripts and %.0f kB of replies a second, %.1f %% of a core; %.2f scripts and %.0f us a request",
		f.variant, f.workers, sent/seconds, cost.scripts/seconds, cost.bytes/1000/seconds, 100*cost.cpuSeconds/seconds,
		cost.scripts/sent, 1e6*cost.cpuSeconds/sent)
	accepted := sent - float64(all[earlier:].Rejected())
	return loadFigures{use: accepted / seconds / float64(f.limitPerSecond), rejected: float64(all.Rejected()) / float64(max(len(all), 1))}, nil
}

// meanOutput is the mean number of tokens in a reply. The mock provider's latency is proportional to a reply's tokens.
const meanOutput = 100

func (f accountFleet) call(ctx context.Context, provider mockprovider.Client) {
	mean := meanCall{input: 10, output: meanOutput}
	call := mean.throughTransport
	if f.variant == withSDKRetries {
		call = mean.withRetries
	}
	random := rand.New(rand.NewPCG(rand.Uint64(), 0))
	for ctx.Err() == nil {
		if call(ctx, provider, random) != nil {
			_ = sleep(ctx, time.Second) // the delay of a retry in Temporal; the loop checks ctx
		}
	}
}

// newDistantWorker simulates a new worker whose round trips to Redis take 2 ms longer. It returns a context that the
// transport treats as belonging to an activity on that worker.
func newDistantWorker(ctx context.Context, env *harness.Env, server *redistest.Server) (context.Context, error) {
	options := server.Options()
	options.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return distantConn{conn}, err
	}
	client := redis.NewClient(options)
	env.Cleanup(client.Close)
	if err := client.Ping(ctx).Err(); err != nil { // a worker connects before its first activity
		return nil, err
	}
	registry, err := newRegistry(ctx, env, client)
	return accounts.NewContext(ctx, caller{registry}), err
}

// distantConn adds 2 ms to each round trip.
type distantConn struct{ net.Conn }

func (c distantConn) Write(p []byte) (int, error) {
	<-time.After(2 * time.Millisecond)
	return c.Conn.Write(p)
}

// scriptCost is the load on Redis during a period: the scripts run, the bytes sent and the CPU time used. The workers
// send only scripts, so the whole load is attributed to them.
type scriptCost struct{ scripts, bytes, cpuSeconds float64 }

func scriptCostDuring(ctx context.Context, client *redis.Client, d time.Duration) (scriptCost, error) {
	before := client.Info(ctx, "all")
	err := sleep(ctx, d)
	after := client.Info(ctx, "all")
	value := func(info *redis.StringCmd, field string) (n float64) {
		_, rest, _ := strings.Cut(info.Val(), "\n"+field)
		_, _ = fmt.Sscanf(rest, "%f", &n) // INFO omits a command that has not run
		return n
	}
	growth := func(field string) float64 { return value(after, field) - value(before, field) }
	return scriptCost{
		scripts: growth("cmdstat_evalsha:calls="), bytes: growth("total_net_output_bytes:"),
		cpuSeconds: growth("used_cpu_user:") + growth("used_cpu_sys:"),
	}, errors.Join(before.Err(), err, after.Err())
}
