package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
)

func fullLimit(kind limits.Kind, name string, holders ...limits.Holder) limits.Status {
	return limits.Status{ID: limits.ID{Kind: kind, Name: name}, Holders: holders, Effective: limits.Values{Concurrency: len(holders)}, Waiters: 1}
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
	all := []limits.Status{
		fullLimit(limits.Queue, "models", limits.Holder{}, limits.Holder{}),
		fullLimit(limits.Named, "mail", limits.Holder{WorkflowID: "mine", Task: "send"}, limits.Holder{WorkflowID: "secret-unlisted", Task: "secret-a"}),
		fullLimit(limits.Named, "secret-tenant", limits.Holder{WorkflowID: "secret-1", Task: "secret-b"}),
	}
	list := func(context.Context) ([]limits.Status, error) { return all, nil }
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

	everything := fmt.Sprint(open(nil).parts)
	for secret := range strings.FieldsSeq("1 2 unlisted tenant lock a b c d e f g") {
		if !strings.Contains(everything, `"secret-`+secret+`"`) {
			t.Errorf("without Authorize, secret-%s is missing in %s", secret, everything)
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

func TestRows_visitors_share_one_read_of_the_limits_and_get_no_error_text(t *testing.T) {
	t.Parallel()
	var reads atomic.Int32
	finish := make(chan struct{})
	f := start(t, Options{Limits: func(context.Context) ([]limits.Status, error) {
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

func TestLimitStatus_an_idle_poll_does_not_fill_a_limit(t *testing.T) {
	t.Parallel()
	for age, want := range map[time.Duration]string{time.Second: "", time.Minute: stateFull} {
		s := limitStatus{Status: fullLimit(limits.Queue, "models", limits.Holder{Age: age})}
		s.Waiters = 0
		if got := s.state(); got != want {
			t.Errorf("a permit of %s: got the state %q; want %q", age, got, want)
		}
	}
}

func TestCommandFor_keeps_a_name_one_word(t *testing.T) {
	t.Parallel()
	for want, row := range map[string]limitRow{
		`set 'it'\''s $HOME' N --for 30m --kind limit --temporal-namespace shop`:       {Name: "it's $HOME", Kind: limits.Named},
		`reset --kind queue --temporal-namespace shop -- -x`:                           {Name: "-x", Kind: limits.Queue, State: "operator"},
		`set a --tokens-per-minute N --for 30m --kind queue --temporal-namespace shop`: {Name: "a", Kind: limits.Queue, State: "budget"},
	} {
		if got := commandFor(&row, true, "shop"); got != "temporal-redis limits "+want {
			t.Errorf("got %s; want %s", got, want)
		}
	}
}
