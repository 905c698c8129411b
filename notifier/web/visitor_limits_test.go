package web

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/locklist"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
)

func fullLimit(kind limits.Kind, name string, holders ...limitadmin.Holder) limitadmin.Status {
	return limitadmin.Status{Kind: kind, Name: name, Holders: holders, Effective: limits.Values{Concurrency: len(holders)}, Waiters: 1}
}

func waitingFor(name string, wait notifier.Wait) notifier.Event {
	ev := because("lock", task(name, notifier.StatusWaiting))
	ev.Wait = &wait
	return ev
}

func runningOn(queue, name string) notifier.Event {
	ev := task(name, notifier.StatusRunning)
	ev.TaskQueue = queue
	return ev
}

func TestRows_limits_show_a_visitor_only_its_own_workflows(t *testing.T) {
	t.Parallel()
	all := []limitadmin.Status{
		fullLimit(limits.Queue, "models", limitadmin.Holder{}, limitadmin.Holder{}),
		fullLimit(limits.Named, "mail", limitadmin.Holder{WorkflowID: "mine", Task: "send"}, limitadmin.Holder{WorkflowID: "secret-unlisted", Task: "secret-a"}),
		fullLimit(limits.Queue, "secret-queue", limitadmin.Holder{}),
		fullLimit(limits.Named, "secret-tenant", limitadmin.Holder{WorkflowID: "secret-1", Task: "secret-b"}),
	}
	list := func(context.Context) ([]limitadmin.Status, error) { return all, nil }
	open := func(authorize func(*http.Request, string) error) *page {
		f := start(t, Options{Limits: list, Authorize: authorize})
		f.publish("secret-1", running, runningOn("models", "secret-c"), waitingFor("secret-d", notifier.Wait{Lock: "mail", Places: 2}),
			waitingFor("secret-e", notifier.Wait{Lock: "secret-lock"}), waitingFor("secret-f", notifier.Wait{Lock: "till"}))
		f.publish("mine", running, runningOn("models", "ask"),
			waitingFor("pay", notifier.Wait{Lock: "till", WorkflowID: "secret-2", Task: "secret-g", Since: time.Now()}))
		p := f.openPage("view=limits")
		p.waitFor("state", `"loaded":true`)
		p.waitFor("limit queue:models", `"workflow_id":"mine","count":1,"tasks":["ask"]`)
		p.waitFor("limit limit:mail", `"workflow_id":"mine","count":1,"tasks":["send"]`)
		p.waitFor("limit lock:till", `"workflow_id":"mine","count":1,"tasks":["pay"]`)
		return p
	}

	everything := fmt.Sprint(open(AllowAll).parts)
	for secret := range strings.FieldsSeq("1 2 unlisted queue tenant lock a b c d e f g") {
		if !strings.Contains(everything, `"secret-`+secret+`"`) {
			t.Errorf("with AllowAll, secret-%s is missing in %s", secret, everything)
		}
	}

	p := open(func(_ *http.Request, id string) error {
		if strings.HasPrefix(id, "secret") {
			return errors.New("not yours")
		}
		return nil
	})
	if got := fmt.Sprint(p.parts); strings.Contains(got, "secret") {
		t.Errorf("got %s; want nothing of other workflows", got)
	}
	p.waitFor("limit queue:models", `"others":1`)
}

func TestHandler_names_no_holder_that_the_client_may_not_read(t *testing.T) {
	t.Parallel()
	f := start(t, Options{Authorize: func(_ *http.Request, id string) error {
		if id == "secret" {
			return errors.New("not yours")
		}
		return nil
	}})
	since := time.Now().Add(-time.Hour)
	pay := waitingFor("pay", notifier.Wait{Lock: "till", WorkflowID: "secret", Task: "secret-task", Since: since})
	pay.Time = since
	f.publish("mine", running, pay, waitingFor("ship", notifier.Wait{Lock: "dock", WorkflowID: "ours", Task: "load"}))

	p := f.openPage("workflow=mine")
	p.waitFor("row mine", "waiting for lock till, held by another workflow")
	p.waitFor("task 0", "waiting for lock till, held by another workflow")
	p.waitFor("task 1", "waiting for lock dock, held by ours (load)")
	responses := map[string]string{"/rows": fmt.Sprint(p.parts)}
	if strings.Contains(responses["/rows"], `"workflow_id":"another workflow"`) {
		t.Errorf("got %s; want no link to the holder", responses["/rows"])
	}
	for _, path := range []string{"/workflows", "/workflow?id=mine"} {
		var response json.RawMessage
		f.get(path, &response)
		responses[path] = string(response)
	}
	events, err := f.client.Get(f.url + "/events?id=mine&from=start")
	if err != nil {
		t.Fatal(err)
	}
	defer events.Body.Close()
	for lines := bufio.NewScanner(events.Body); !strings.Contains(responses["/events"], "dock") && lines.Scan(); {
		responses["/events"] += lines.Text()
	}
	for path, text := range responses {
		if strings.Contains(text, "secret") || !strings.Contains(text, "till") {
			t.Errorf("%s: got %s; want the lock without its holder", path, text)
		}
	}
}

func TestHandler_page_and_JSON_name_the_limit_of_a_pending_task(t *testing.T) {
	t.Parallel()
	paused := fullLimit(limits.Queue, "models")
	paused.Workers, paused.Reason, paused.Pause = make([]limitadmin.Worker, 1), limits.Paused, &limitadmin.Override{By: "kim"}
	f := start(t, Options{Limits: func(context.Context) ([]limitadmin.Status, error) { return []limitadmin.Status{paused}, nil }})
	f.publish("w", running, notifier.Event{TaskID: "ask", Status: notifier.StatusPending, TaskQueue: "models", Time: time.Now().Add(-time.Minute)})

	const note = "waiting for limit models (paused by kim)"
	p := f.openPage("workflow=w&view=limits")
	for _, part := range []string{"row w", "head", "task 0"} {
		p.waitFor(part, note)
	}
	p.waitFor("limit queue:models", `"waiters":{"workflows":[{"workflow_id":"w","count":1`)
	var state workflowState
	if f.get("/workflow?id=w", &state); state.Note != "ask "+note || state.Current.Status != notifier.StatusPending {
		t.Errorf("got the note %q and the status %s; want %q, and the event as it was published", state.Note, state.Current.Status, note)
	}
}

func TestRows_show_a_limit_that_nobody_uses_quietly_and_last(t *testing.T) {
	t.Parallel()
	paused := func(kind limits.Kind, name string) limitadmin.Status {
		return limitadmin.Status{Kind: kind, Name: name, Reason: limits.Paused, Pause: &limitadmin.Override{By: "kim"}}
	}
	used, awaited := paused(limits.Queue, "used"), paused(limits.Named, "awaited")
	used.Workers = make([]limitadmin.Worker, 1)
	idle := limitadmin.Status{Kind: limits.Queue, Name: "zzz", Workers: used.Workers, Effective: limits.Values{Concurrency: 5}}
	all := []limitadmin.Status{paused(limits.Named, "a-typo"), paused(limits.Queue, "a-typo"), awaited, used, idle}
	f := start(t, Options{Limits: func(context.Context) ([]limitadmin.Status, error) { return all, nil }})
	f.publish("w", running, waitingFor("send", notifier.Wait{Lock: "awaited", Places: 2}))

	p := f.openPage("view=limits")
	p.waitFor("limits", `["limit:awaited","queue:used","queue:zzz","limit:a-typo","queue:a-typo"]`)
	p.waitFor("limit queue:a-typo", `"unused":true`)
	p.waitFor("banners", `"name":"awaited"`)
	if banners := fmt.Sprint(p.parts["banners"]); strings.Contains(banners, "a-typo") || strings.Contains(banners, `"more"`) {
		t.Errorf("got the banners %s; want only the two limits that are in use", banners)
	}
}

func TestRows_visitors_share_one_read_of_the_limits_and_get_no_error_text(t *testing.T) {
	t.Parallel()
	var reads atomic.Int32
	finish := make(chan struct{})
	f := start(t, Options{Limits: func(context.Context) ([]limitadmin.Status, error) {
		reads.Add(1)
		<-finish
		return nil, errors.New("secret address")
	}})
	var p *page
	for range 3 {
		p = f.openPage("view=limits")
		p.waitFor("limits", `"loaded":false`)
	}
	testinfra.Eventually(t, "a read", func() bool { return reads.Load() > 0 })
	if got := reads.Load(); got != 1 {
		t.Errorf("got %d reads; want 1", got)
	}
	close(finish)
	p.waitFor("limits", `"failed":true`)
	if got := fmt.Sprint(p.parts); strings.Contains(got, "secret") {
		t.Errorf("got %s; want no error text", got)
	}
}

func TestRows_show_the_reported_limits_during_a_scan(t *testing.T) {
	t.Parallel()
	busy := limits.ID{Kind: limits.Named, Name: "busy"}
	lister := limitadmin.Lister{
		Scanner: new(limitadmin.Scanner),
		Reports: func(context.Context, ...limits.ID) ([]limitadmin.Status, error) {
			return []limitadmin.Status{{ID: busy}}, nil
		},
		Permits: func(ctx context.Context) ([]limitadmin.Permit, error) {
			if isScan := locklist.QueryOf(ctx).Only == nil; isScan {
				<-t.Context().Done()
			}
			return []limitadmin.Permit{{ID: busy, Concurrency: 1}}, nil
		},
	}
	p := start(t, Options{Limits: lister.List}).openPage("view=limits")
	p.waitFor("limit limit:busy", `"state":"full"`)
	p.waitFor("limits", `"partial":true`)
}

func TestCommandFor_keeps_a_name_one_word(t *testing.T) {
	t.Parallel()
	for want, row := range map[string]limitRow{
		`set 'it'\''s $HOME' N --for 30m --kind limit --temporal-namespace shop`:       {Name: "it's $HOME", Kind: limits.Named},
		`resume --kind queue --temporal-namespace shop -- -x`:                          {Name: "-x", Kind: limits.Queue, State: "operator"},
		`resume 'host model 3fa9c1' --clear --temporal-namespace shop`:                 {Name: "host model 3fa9c1", Kind: limits.Account, State: "backoff", Stopped: true},
		`set a --tokens-per-minute N --for 30m --kind queue --temporal-namespace shop`: {Name: "a", Kind: limits.Queue, State: "budget"},
	} {
		if got := commandFor(&row, true, "shop"); got != "temporal-redis limits "+want {
			t.Errorf("got %s; want %s", got, want)
		}
	}
}
