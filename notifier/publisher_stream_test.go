package notifier

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/bridge/streamlog"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

var tokenData, _ = json.Marshal(streamlog.Data{Type: "llm_chunk", Data: []byte(`"Hi"`)})

func appendToken(ctx context.Context, p *BackgroundPublisher, id string) error {
	_, err := private.Of(p).Stream.Append(ctx, id, time.Now(), tokenData, []byte(`{"type":"llm_chunk"}`))
	return err
}

func TestStream_is_listed_only_if_its_id_has_other_events(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	stream := func(ids ...string) {
		for _, id := range ids {
			testinfra.Must(t, appendToken(t.Context(), f.publisher, id))
		}
		mustFlush(t, f.publisher)
	}
	wantActive := func(want ...string) {
		t.Helper()
		active, _, err := f.hub.Active(t.Context(), 0, 100)
		testinfra.Must(t, err)
		expect(t, slices.Sorted(slices.Values(active)), want)
	}
	options := OverviewOptions{OnEvent: func(ev Event) {
		if ev.WorkflowID == "stream" || ev.WorkflowID == "indexed" {
			t.Errorf("got %+v; want only events of workflows", ev)
		}
	}}
	early := f.open(options)
	f.publish("before", begins)
	f.publish("ended", begins, succeeds)
	stream("stream", "indexed", "before", "ended", "after")
	f.publish("after", Event{Status: StatusRunning})
	wantActive("after", "before")

	// Stream events keep a long workflow in the index.
	f.redis.Del(f.hub.log.space.Active())
	f.redis.FastForward(2 * time.Hour)
	stream("stream", "before", "after")
	wantActive("after", "before")

	// Earlier releases add streams to the index. The time makes this event news for the next overview.
	mustPublish(t, f.publisher, Event{Kind: KindProgress, WorkflowID: "indexed", Data: tokenData, Time: time.Now().Add(time.Hour)})
	mustFlush(t, f.publisher)
	wantActive("after", "before", "indexed")
	late := f.open(options)
	stream("stream", "indexed")
	f.publish("ended", succeeds)
	f.publish("before", charges)
	for _, o := range []*Overview{early, late} {
		f.waitFor(o, map[string]string{"before": "RUNNING charge", "after": "RUNNING " + string(tokenData), "ended": "SUCCESS "})
	}
	early.mu.Lock()
	defer early.mu.Unlock()
	if early.workflows["stream"] != nil {
		t.Error("the overview has read the log of a stream")
	}
}

func TestStream_fails_immediately_while_its_master_hangs(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		deadline       time.Duration // of each call
		hasOtherEvents bool
		maxWaits       int
	}{
		"only tokens":               {deadline: time.Minute, maxWaits: 2},
		"a deadline before Timeout": {deadline: 2 * time.Second, maxWaits: 3},
		"the queue knows of it":     {deadline: time.Minute, hasOtherEvents: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newTestSink()
				p := testPublisher(t, s, PublisherOptions{Timeout: 3 * time.Second})
				defer p.Close(t.Context())
				send := func() (hasWaited bool, err error) {
					<-time.After(20 * time.Millisecond)
					ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
					defer cancel()
					began := time.Now()
					err = appendToken(ctx, p, "a/reply")
					return time.Since(began) > 0, err
				}
				for tokens := 10; tokens < 400; tokens += 37 { // outages that end at any moment of a retry
					s.set(func() { s.hangs = map[string]bool{"a": true} })
					if test.hasOtherEvents {
						mustPublish(t, p, progress("a/w", "a"))
						<-time.After(4 * time.Second)
					}
					for i := range tokens {
						if hasWaited, err := send(); i >= test.maxWaits && (hasWaited || !errors.Is(err, ErrUnavailable)) {
							t.Fatalf("token %d: got %v, after a wait: %t; want ErrUnavailable immediately", i, err, hasWaited)
						}
					}
					testinfra.Must(t, appendToken(t.Context(), p, "b/reply"))

					s.set(func() { s.hangs = nil })
					for recovered := time.Now(); time.Since(recovered) < 5*time.Second; {
						if _, err := send(); err != nil && time.Since(recovered) > time.Second {
							t.Fatalf("%v after the recovery: %v", time.Since(recovered), err)
						}
					}
				}
			})
		})
	}
}

func TestStream_loses_no_event_to_the_failure_of_another(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*testSink){
		"a sporadic error": func(s *testSink) { s.once = io.ErrUnexpectedEOF },
		"a moving slot":    func(s *testSink) { s.reject["other"] = replyError("TRYAGAIN Multiple keys request") },
		"a denial":         func(s *testSink) { s.reject["other"] = replyError("NOPERM no access to the channel") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newTestSink()
				p := testPublisher(t, s, PublisherOptions{Linger: time.Second})
				defer p.Close(t.Context())
				stream := func() {
					synctest.Wait()
					for range 200 {
						testinfra.Must(t, appendToken(t.Context(), p, "reply"))
						<-time.After(10 * time.Millisecond)
					}
				}
				s.set(func() { fail(s) })
				err := appendToken(t.Context(), p, "other")
				stream()
				if got := s.appended(t, "other"); err == nil || len(got) > 0 || s.active["other"] {
					t.Errorf("got %v, the events %q and the index %v; want only an error", err, got, s.active)
				}

				s.set(func() { fail(s) })
				mustPublish(t, p, progress("other", "a"))
				p.queue.hurry()
				stream()
			})
		})
	}
}

func TestStream_probe_writes_nothing(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	if ok := f.publisher.sink.append(t.Context(), []*batch{{workflowID: "reply"}})[0].err == nil; !ok || len(f.redis.Keys()) > 0 {
		t.Errorf("got success: %t, and the keys %q; want success without keys", ok, f.redis.Keys())
	}
}

func TestStream_that_was_quiet_works_a_second_after_the_recovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTestSink()
		p := testPublisher(t, s, PublisherOptions{Timeout: 3 * time.Second})
		defer p.Close(t.Context())
		for length := time.Second; length < 8*time.Second; length += 700 * time.Millisecond {
			s.set(func() { s.hangs = map[string]bool{"a": true} })
			_ = appendToken(t.Context(), p, "a/reply")
			<-time.After(length)
			s.set(func() { s.hangs = nil })
			<-time.After(time.Second)
			testinfra.Must(t, appendToken(t.Context(), p, "a/reply"))
			<-time.After(time.Minute)
		}
	})
}

func TestStream_reaches_a_subscriber_to_all_that_has_missed_its_message(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	testinfra.Must(t, appendToken(t.Context(), f.publisher, "reply"))
	mustFlush(t, f.publisher)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	all, err := f.hub.SubscribeAll(ctx, FromStart())
	testinfra.Must(t, err)
	defer all.Close()
	if ev := <-all.Events(); ev.WorkflowID != "reply" {
		t.Errorf("got %+v; want the token", ev)
	}
	if got := (listing{active: true}).followedBy(listing{isStream: true}); !got.active {
		t.Error("a stream event has removed its workflow from the index")
	}
}

// expiring is a context whose deadline has passed, but whose timer has not fired yet.
type expiring struct{ context.Context }

func (expiring) Deadline() (time.Time, bool) { return time.Now(), true }

func TestStream_loses_no_event_to_the_deadline_of_another(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTestSink()
		p := testPublisher(t, s, PublisherOptions{Timeout: 3 * time.Second})
		defer p.Close(t.Context())
		s.set(func() { s.once, s.hangs = os.ErrDeadlineExceeded, map[string]bool{"a": true} })
		if err := appendToken(expiring{t.Context()}, p, "a/late"); err == nil {
			t.Fatal("the late token was accepted")
		}
		<-time.After(400 * time.Millisecond)
		s.set(func() { s.hangs = nil })
		testinfra.Must(t, appendToken(t.Context(), p, "a/reply"))
	})
}
