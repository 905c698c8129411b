//go:build compozy && unix

package compozy

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// ample is a limit of requests that no scenario reaches.
const ample = 100_000

// TestNewest runs each scenario on Compozy's newest commit, with the patch and without it.
func TestNewest(t *testing.T) {
	t.Parallel()
	built := buildPrograms(t)
	for _, scenario := range []struct {
		name              string
		requestsPerMinute int
		run               func(*testing.T, *stage)
	}{
		{"every_provider_responds", ample, everyProviderResponds},
		{"events_arrive", ample, eventsArrive},
		{"two_engines_share_a_limit", 60, twoEnginesShareALimit},
		{"the_provider_rejects_for_90s", ample, theProviderRejects},
		{"redis_stops_for_20s", ample, redisStops},
	} {
		for _, build := range []string{Patched, Unpatched} {
			t.Run(scenario.name+"/"+build, func(t *testing.T) {
				t.Parallel()
				scenario.run(t, newStage(t, built, build, scenario.requestsPerMinute))
			})
		}
	}
}

func everyProviderResponds(t *testing.T, s *stage) {
	engine := s.startEngine(t)
	var started []execution
	for name := range s.provider.urls() {
		started = append(started, execute(t, engine, name, 1)...)
	}
	s.finish(t, started)
	if s.build == Unpatched {
		return
	}

	if _, arrived := s.provider.googleKey.Load("key-of-google"); !arrived {
		t.Error("Google's key did not reach the provider")
	}
	accounts, err := s.command(t.Context(), "limits", "--json").Output()
	must(t, err)
	for name := range s.provider.urls() {
		if !strings.Contains(string(accounts), "model-of-"+name) {
			t.Errorf("the transport has no account for %s:\n%s", name, accounts)
		}
	}
}

func eventsArrive(t *testing.T, s *stage) {
	engine := s.startEngine(t)
	s.provider.responses.Lock()
	respond := sync.OnceFunc(s.provider.responses.Unlock)
	defer respond()
	started := execute(t, engine, "plan", 1)
	testinfra.Eventually(t, "the agent has called the provider", s.provider.wasCalled.Load)
	task := firstTask(t, started[0])

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, engine.url+"executions/agents/"+task+"/stream", http.NoBody)
	must(t, err)
	stream, err := http.DefaultClient.Do(request)
	must(t, err)
	defer func() { _ = stream.Body.Close() }()
	redis := s.redis.Client(t)
	testinfra.Eventually(t, "the endpoint has subscribed", func() bool {
		return len(redis.PubSubChannels(t.Context(), "*"+task).Val()) > 0
	})
	if s.build == Patched {
		watchShows(t, s, started[0])
	}
	respond()
	events, err := io.ReadAll(stream.Body)
	must(t, err)
	hasChunk := strings.Contains(string(events), "event: llm_chunk")
	t.Log("the model's text arrived as a chunk:", hasChunk)
	if !strings.Contains(string(events), "event: complete") || (s.build == Patched && !hasChunk) {
		t.Errorf("the stream lacks events:\n%s", events)
	}
	s.finish(t, started)
}

// firstTask returns the id of the execution of the first task of "plan".
func firstTask(t *testing.T, e execution) string {
	t.Helper()
	var state struct {
		Data struct {
			Tasks map[string]struct {
				ID string `json:"task_exec_id"`
			}
		}
	}
	must(t, e.engine.call(t.Context(), http.MethodGet, "executions/workflows/"+e.id, "", &state))
	return state.Data.Tasks["weather"].ID
}

// watchShows checks that `temporal-redis watch --all` lists a workflow with its running task.
func watchShows(t *testing.T, s *stage, e execution) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	watch := s.command(ctx, "watch", "--all", "--temporal", s.temporal)
	output, err := watch.StdoutPipe()
	must(t, err)
	must(t, watch.Start())
	defer func() {
		cancel()
		_ = watch.Wait() // it was killed
	}()
	var seen []string
	for lines := bufio.NewScanner(output); lines.Scan(); {
		seen = append(seen, lines.Text())
		if strings.Contains(lines.Text(), "RUNNING") && strings.Contains(lines.Text(), e.temporalID()+"/ExecuteBasicTask") {
			return
		}
	}
	t.Errorf("watch did not show %s:\n%s", e.temporalID(), strings.Join(seen, "\n"))
}

func twoEnginesShareALimit(t *testing.T, s *stage) {
	one, other := s.startEngine(t), s.startEngine(t)
	started := slices.Concat(execute(t, one, "plan", 10), execute(t, other, "plan", 10))
	s.finish(t, started)
	calls := s.provider.Calls()
	if s.build == Unpatched {
		if calls.Rejected() == 0 {
			t.Error("the workflows do not reach the limit")
		}
		return
	}

	everyTaskWasServed(t, s, len(started))
	if calls.Rejected()*20 > len(calls) {
		t.Error("over 5 % of the requests were rejected")
	}
}

func theProviderRejects(t *testing.T, s *stage) {
	started := execute(t, s.startEngine(t), "plan", 8)
	awaitCalls(t, s, 12) // some workflows have reached their subtasks
	s.provider.RejectAll(http.StatusTooManyRequests, 90*time.Second)
	s.finish(t, started)
	if s.provider.Calls().Rejected() == 0 {
		t.Error("no request was rejected")
	}
	if s.build == Patched {
		everyTaskWasServed(t, s, len(started))
	}
}

func redisStops(t *testing.T, s *stage) {
	engine := s.startEngine(t)
	started := execute(t, engine, "plan", 8)
	awaitCalls(t, s, 12)
	started = append(started, execute(t, engine, "remember", 4)...)
	s.redis.Kill()
	outage := time.After(20 * time.Second)
	id, err := engine.execute(t.Context(), "plan")
	t.Log("the error of a start during the outage:", err)
	if err == nil {
		started = append(started, execution{engine, "plan", id})
	}
	<-outage
	s.redis.MustRestart(t)
	s.finish(t, started)
}

func awaitCalls(t *testing.T, s *stage, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	testinfra.EventuallyContext(ctx, t, "the provider has had enough calls", func() bool { return len(s.provider.Calls()) >= n })
}

// everyTaskWasServed checks that no workflow has succeeded by leaving out a task.
func everyTaskWasServed(t *testing.T, s *stage, plans int) {
	t.Helper()
	calls := s.provider.Calls()
	if served := len(calls) - calls.Rejected(); served < plans*callsOfPlan {
		t.Errorf("the provider served %d calls, want %d", served, plans*callsOfPlan)
	}
}
