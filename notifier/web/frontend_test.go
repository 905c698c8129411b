package web

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

func TestScript_is_served_to_visitors_without_the_web_UI(t *testing.T) {
	t.Parallel()
	f := start(t, Options{Authorize: func(*http.Request, string) error { return errors.New("denied") }})
	if script, page := f.statusOf("/watch.js"), f.statusOf("/page.js"); script != http.StatusOK || page != http.StatusForbidden {
		t.Errorf("got %d for watch.js and %d for the web UI's script; want 200 and 403", script, page)
	}
}

func TestStream_has_no_blank_line_after_a_comment(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	f.publish("w", running)
	response, err := http.Get(f.url + "/events?id=w")
	testinfra.Must(t, err)
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	for _, want := range []string{":", "id:", "data:"} {
		if !lines.Scan() || !strings.HasPrefix(lines.Text(), want) {
			t.Fatalf("got the line %q; want one that starts with %q", lines.Text(), want)
		}
	}
}

func TestStream_that_resumes_by_its_URL_ends_the_tasks_of_the_earlier_stream(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	f.publish("w", task("charge", notifier.StatusRunning), running)
	events, disconnect := f.follow(streamRequest{workflow: "w"})
	last := expect(t, events, "charge RUNNING", " RUNNING")
	disconnect()
	f.publish("w", notifier.Event{Status: notifier.StatusPending}, success)
	events, _ = f.follow(streamRequest{workflow: "w", query: "&after=" + url.QueryEscape(last)})
	expect(t, events, "charge CANCELED", " SUCCESS")
}

func TestStream_that_resumes_repeats_a_failed_read_of_its_past(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		fails func(read int64) bool
		want  []string
	}{
		"one read fails": {func(read int64) bool { return read == 1 }, []string{"charge CANCELED", " SUCCESS"}},
		"all reads fail": {func(int64) bool { return true }, []string{" SUCCESS"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := start(t, Options{})
			var reads atomic.Int64
			f.ofHub.AddHook(redistest.OnPipeline(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
				if isOfRequest := ctx.Value(http.ServerContextKey) != nil; isOfRequest && test.fails(reads.Add(1)) {
					return io.EOF
				}
				return send(ctx, cmds)
			}))
			f.publish("w", task("charge", notifier.StatusRunning), running)
			events, _ := f.follow(streamRequest{workflow: "w"})
			last := expect(t, events, "charge RUNNING", " RUNNING")
			f.publish("w", success)
			expect(t, events, "charge CANCELED", " SUCCESS")

			reads.Store(0)
			events, _ = f.follow(streamRequest{workflow: "w", lastEventID: last})
			expect(t, events, test.want...)
		})
	}
}

func TestStream_that_resumes_reads_its_past_while_another_log_is_unreadable(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	var failsOther atomic.Bool
	f.ofHub.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if failsOther.Load() && strings.Contains(fmt.Sprint(cmds), "other") {
			return io.EOF
		}
		return send(ctx, cmds)
	}))
	f.publish("w", task("charge", notifier.StatusRunning), running)
	f.publish("other", running)
	other, _ := f.follow(streamRequest{workflow: "other"})
	expect(t, other, " RUNNING")
	events, disconnect := f.follow(streamRequest{workflow: "w"})
	last := expect(t, events, "charge RUNNING", " RUNNING")
	disconnect()
	f.publish("w", success)

	failsOther.Store(true)
	testinfra.Eventually(t, "the hub notices the failure", func() bool { return !f.hub.Connected() })
	events, _ = f.follow(streamRequest{workflow: "w", lastEventID: last})
	expect(t, events, "charge CANCELED", " SUCCESS")
}

func TestRows_reject_a_search_above_the_limit(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	longest := "/rows?search=" + strings.Repeat("r+", maxSearchBytes/2)
	if at, above := f.statusOf(longest), f.statusOf(longest+"r"); at != http.StatusOK || above != http.StatusBadRequest {
		t.Errorf("got %d at the limit and %d above it; want 200 and 400", at, above)
	}
}

// detailsSource knows that the workflow "terminated" has ended, and has details for all others.
type detailsSource struct{ wasAskedForSecret atomic.Bool }

func (*detailsSource) States(context.Context, string) ([]notifier.Event, error) { return nil, nil }

func (s *detailsSource) Details(_ context.Context, id string) (notifier.Event, string, error) {
	switch id {
	case "terminated":
		return notifier.Event{RunID: "r", Status: notifier.StatusFailed, Final: true}, "", nil
	case "secret":
		s.wasAskedForSecret.Store(true)
	}
	return notifier.Event{RunID: "r", Status: notifier.StatusRunning}, "waiting for approval", nil
}

func TestWorkflow_has_what_the_source_knows_if_the_visitor_may_read_it(t *testing.T) {
	t.Parallel()
	source := new(detailsSource)
	f := start(t, Options{StatusSource: source, Authorize: func(_ *http.Request, id string) error {
		if id == "secret" {
			return errors.New("denied")
		}
		return nil
	}})
	for _, id := range []string{"waiting", "terminated", "secret"} {
		f.publish(id, running)
	}
	f.statusOf("/workflow?id=secret")
	f.statusOf("/rows?workflow=secret")
	testinfra.Eventually(t, "the details and the end are shown", func() bool {
		var waiting, terminated workflowState
		f.get("/workflow?id=waiting", &waiting)
		f.get("/workflow?id=terminated", &terminated)
		return waiting.Details == "waiting for approval" && terminated.Ended
	})
	if source.wasAskedForSecret.Load() {
		t.Error("the source was queried for a workflow that the visitor may not read")
	}
}

func TestTask_that_outlives_its_workflow_has_an_end(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	f.publish("w", running, success, task("charge", notifier.StatusRunning))
	events, _ := f.follow(streamRequest{workflow: "w"})
	expect(t, events, "charge RUNNING", "charge CANCELED", " SUCCESS")
	var state workflowState
	if f.get("/workflow?id=w", &state); len(state.Events) != 1 || state.Events[0].Status != notifier.StatusCanceled {
		t.Errorf("got %+v; want one task that is CANCELED", state.Events)
	}
}
