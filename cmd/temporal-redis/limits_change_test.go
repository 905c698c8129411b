package main

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

// onCall is an operator of a namespace in which a worker has the queue limits anthropic and openai.
type onCall struct {
	t      *testing.T
	env    map[string]string
	redis  *miniredis.Miniredis
	space  keys.Space
	worker *limits.View
}

var (
	anthropicQueue = limits.ID{Kind: limits.Queue, Name: "anthropic"}
	anthropicCode  = limits.Values{Concurrency: 20, TokensPerMinute: 400_000}
)

func newOnCall(t *testing.T) onCall {
	t.Helper()
	server := miniredis.RunT(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	space, _ := keys.NewSpace(keys.NamespaceFor("default"), "")
	o := onCall{t: t, env: map[string]string{"REDIS_URL": "redis://" + server.Addr()}, redis: server, space: space}
	o.worker = limits.NewView(client, space, "new", slog.New(slog.DiscardHandler))
	t.Cleanup(func() {
		_ = o.worker.Close(context.Background())
		_ = client.Close()
	})
	o.worker.State(anthropicQueue, anthropicCode)
	o.worker.State(limits.ID{Kind: limits.Queue, Name: "openai"}, anthropicCode)
	testinfra.Eventually(t, "the worker has reported", func() bool {
		listed, _ := limitadmin.NewAdmin(client, space).List(t.Context())
		return len(listed) == 2
	})
	return o
}

// run returns both outputs in their order, with single spaces between words.
func (o onCall) run(command string) string {
	o.t.Helper()
	var out strings.Builder
	root := rootCommand(cli.Streams{Out: &out, Err: &out}, clitest.LookupIn(o.env))
	root.SetArgs(strings.Fields(command))
	if err := root.ExecuteContext(o.t.Context()); err != nil {
		o.t.Fatalf("%s: %v", command, err)
	}
	return strings.Join(strings.Fields(out.String()), " ")
}

func (o onCall) want(command, part string) {
	o.t.Helper()
	if out := o.run(command); !strings.Contains(out, part) {
		o.t.Errorf("%s: got %q; want %q in it", command, out, part)
	}
}

func (o onCall) untilWorkerHas(reason limits.Reason, concurrency int) {
	o.t.Helper()
	testinfra.Eventually(o.t, "the worker knows the change", func() bool {
		state := o.worker.State(anthropicQueue, anthropicCode)
		return state.Reason == reason && state.Concurrency == concurrency
	})
}

func TestLimits_leads_with_the_warning_of_a_likely_mistake(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"pause antropic": "warning: no worker uses antropic in the namespace temporal-redis:default. The nearest name is anthropic.",
		"pause anthropic --temporal-namespace other": "warning: no worker uses anthropic in the namespace temporal-redis:other. Check --temporal-namespace",
		"pause anthropic --kind limit":               "warning: anthropic has --kind queue",
		"set anthropic --tokens-per-minute 400":      "warning: this cuts the tokens per minute from 400000 to 400,",
		"set anthropic 1":                            "warning: this cuts the concurrency from 20 to 1,",
		"set anthropic 2 --tokens-per-minute 40k":    "overrode the limit of task queue anthropic in the namespace temporal-redis:default",
	} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			if out := newOnCall(t).run("limits " + command); !strings.HasPrefix(out, want) {
				t.Errorf("got %q; want it to begin with %q", out, want)
			}
		})
	}
}

func TestLimits_takes_TEMPORAL_NAMESPACE_as_the_default_of_the_flag(t *testing.T) {
	t.Parallel()
	o := newOnCall(t)
	o.env["TEMPORAL_NAMESPACE"] = "production"
	o.run("limits pause mail --kind limit")
	for args, want := range map[string]bool{"": true, "--temporal-namespace production": true, "--temporal-namespace default": false} {
		if out := o.run("limits --json " + args); strings.Contains(out, `"mail"`) != want {
			t.Errorf("limits %s: got %q; want the paused limit: %t", args, out, want)
		}
	}
}

func TestLimitsResume_keeps_the_override_and_clears_only_with_the_flag(t *testing.T) {
	t.Parallel()
	o := newOnCall(t)
	o.run("limits set anthropic 3")
	o.run("limits pause anthropic")
	o.want("limits pause anthropic --for 1d", "warning: the longer pause by")
	o.untilWorkerHas(limits.Paused, 3)
	o.worker.Backoff(anthropicQueue, time.Hour)
	o.worker.Spend(anthropicQueue.Name, anthropicCode, 10_000_000)
	o.worker.Flush(t.Context(), anthropicQueue)

	o.want("limits resume anthropic", "add --clear")
	o.untilWorkerHas(limits.Backoff, 3)
	o.want("limits resume anthropic --clear", "resumed the limit of task queue anthropic")
	o.untilWorkerHas(limits.Open, 3)
	o.want("limits resume anthropic --clear", "anthropic has no pause, backoff or debt")
}

func TestLimits_explains_that_a_tenant_has_no_token_budget(t *testing.T) {
	t.Parallel()
	newOnCall(t).want("limits set tenant/beta --tokens-per-minute 100k", "Only a task queue has a token budget.")
}
