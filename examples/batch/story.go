package main

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

const (
	batchSize    = 60
	smallestCall = 500 // tokens of input
	output       = 200 // tokens of each call
	chatPrompt   = "chat"
	lowerLimit   = 2
	storyTimeout = 4 * time.Minute // a normal run takes 40 s
)

// run plays the story and checks it. cli is the path of temporal-redis.
func run(ctx context.Context, cli string, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, storyTimeout)
	defer cancel()
	s := &story{cli: cli, out: out}
	defer s.stop()
	if err := s.start(ctx); err != nil {
		return err
	}
	seen, err := s.play(ctx)
	if err != nil {
		return err
	}
	return seen.check(out)
}

// story is the example's scenario. It starts the batch, and then sends a chat, causes a 429 and lowers the limit.
type story struct {
	servers
	cli   string
	out   io.Writer
	began time.Time
	shown mockprovider.Calls // the calls that have been printed
}

func (s *story) play(ctx context.Context) (seen record, err error) {
	s.began = time.Now()
	s.say("%d workers share a limit of %d calls. Nobody has told them that the provider allows %d input tokens a minute.\n"+
		"A batch of %d calls starts.", workers, limit.Concurrency, account.Tokens, batchSize)
	batch, err := s.startPrompts(ctx, batchRequests(), batchPriority)
	if err != nil {
		return seen, err
	}
	if err := s.showUntil(ctx, func() bool { return len(s.shown) >= 2*limit.Concurrency }); err != nil {
		return seen, err
	}

	s.say("A user sends a chat message, with priority %d.", chatPriority)
	seen.chatSent = time.Now()
	chat, err := s.startPrompts(ctx, []mockprovider.Request{{Prompt: chatPrompt, Tokens: smallestCall, Output: output}}, chatPriority)
	if err != nil {
		return seen, err
	}
	if err := s.showUntil(ctx, func() bool { return slices.ContainsFunc(s.shown, isChat) }); err != nil {
		return seen, err
	}

	s.say("The provider responds to the next call with a 429.")
	s.provider.RejectNext()
	if err := s.showUntil(ctx, s.hasResumed); err != nil {
		return seen, err
	}

	if err := s.command(ctx, "limits", "set", queue, strconv.Itoa(lowerLimit)); err != nil {
		return seen, err
	}
	seen.lowered = time.Now()
	if err := s.command(ctx, "limits"); err != nil {
		return seen, err
	}
	if err := s.showUntil(ctx, func() bool { return len(s.shown)-s.shown.Rejected() > batchSize }); err != nil {
		return seen, err
	}

	for _, run := range []client.WorkflowRun{chat, batch} {
		if err := run.Get(ctx, nil); err != nil {
			return seen, err
		}
	}
	seen.calls = s.provider.Calls()
	return seen, nil
}

// batchRequests returns calls whose sizes vary tenfold.
func batchRequests() (all []mockprovider.Request) {
	for i := range batchSize {
		all = append(all, mockprovider.Request{Prompt: fmt.Sprint("document ", i+1), Tokens: smallestCall * (1 + i*7%10), Output: output})
	}
	return all
}

func isChat(call mockprovider.Call) bool { return call.Prompt == chatPrompt }

// hasResumed reports whether a call has arrived after the Retry-After of a 429.
func (s *story) hasResumed() bool {
	last := s.shown[len(s.shown)-1]
	return slices.ContainsFunc(s.shown, func(call mockprovider.Call) bool {
		return call.RetryAfter > 0 && last.At.Sub(call.At) >= call.RetryAfter
	})
}

func (s *story) startPrompts(ctx context.Context, requests []mockprovider.Request, priority int) (client.WorkflowRun, error) {
	return s.temporal.ExecuteWorkflow(ctx, client.StartWorkflowOptions{TaskQueue: queue}, Prompts, requests, priority)
}

// command runs temporal-redis, as on-call would.
func (s *story) command(ctx context.Context, args ...string) error {
	s.say("$ temporal-redis %s", strings.Join(args, " "))
	cmd := exec.CommandContext(ctx, s.cli, args...)
	cmd.Env = append(procs.Environ("TEMPORAL_", "REDIS_"), "REDIS_URL="+s.redisURL)
	cmd.Stdout, cmd.Stderr = s.out, s.out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run %s, which make batch builds: %w", s.cli, err)
	}
	return nil
}

// showUntil prints the calls that reach the provider, until a condition holds.
func (s *story) showUntil(ctx context.Context, done func() bool) error {
	for {
		for _, call := range s.provider.Calls()[len(s.shown):] {
			outcome := fmt.Sprintf("%d in flight", call.InFlight)
			if call.RetryAfter > 0 {
				outcome = fmt.Sprintf("429, Retry-After %v", call.RetryAfter)
			}
			_, _ = fmt.Fprintf(s.out, "%5.1f s  %-12s %5d tokens  %s\n", call.At.Sub(s.began).Seconds(), call.Prompt, call.Tokens, outcome)
			s.shown = append(s.shown, call)
		}
		if done() {
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s *story) say(format string, args ...any) { _, _ = fmt.Fprintf(s.out, "\n"+format+"\n", args...) }
