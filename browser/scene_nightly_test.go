//go:build nightly

package browser

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// scene is a Redis with events that the test publishes itself.
type scene struct {
	t         *testing.T
	redis     *redistest.Server
	publisher *notifier.BackgroundPublisher
	began     time.Time
}

func newScene(t *testing.T) *scene {
	t.Helper()
	_, err := buildCommand() // now, because the ages on the page would otherwise include the time of the build
	must(t, err)
	redis := redistest.Start(t)
	publisher, err := notifier.NewPublisher(redis.Client(t), notifier.PublisherOptions{
		Namespace: keys.NamespaceFor("default"), Buffer: 1 << 20, Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = publisher.Close(context.Background()) })
	return &scene{t: t, redis: redis, publisher: publisher, began: time.Now()}
}

// serve starts the server when all events are in Redis.
func (s *scene) serve() *serve {
	s.t.Helper()
	s.flush()
	return startServe(s.t, "--redis", s.redis.URL(), "--temporal-ui", "http://127.0.0.1:1")
}

func (s *scene) flush() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	if err := s.publisher.Flush(ctx); err != nil {
		s.t.Fatal(err)
	}
}

// story publishes the events of one run. Its times are seconds after the start of the run.
type story struct {
	*scene
	own   notifier.Event   // the fields of the events of the workflow itself
	calls map[string]int64 // Event.Call by task
}

// start begins a workflow some seconds before the scene began. parent may be "".
func (s *scene) start(id, kind, parent string, ago float64) *story {
	own := notifier.Event{WorkflowID: id, RunID: "run-1", WorkflowType: kind, ParentID: parent, Started: s.began.Add(-seconds(ago))}
	w := &story{scene: s, own: own, calls: make(map[string]int64)}
	return w.status(0, notifier.StatusRunning, "")
}

func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }

func (w *story) publish(at float64, ev notifier.Event) *story {
	w.t.Helper()
	ev.WorkflowID = w.own.WorkflowID
	ev.RunID = w.own.RunID
	ev.Time = w.own.Started.Add(seconds(at))
	if ev.TaskID != "" && w.calls[ev.TaskID] == 0 {
		w.calls[ev.TaskID] = int64(len(w.calls) + 1)
	}
	ev.Call = w.calls[ev.TaskID]
	if err := w.publisher.Publish(ev); err != nil {
		w.t.Fatal(err)
	}
	return w
}

// status publishes a status of the workflow itself.
func (w *story) status(at float64, status notifier.Status, reason string) *story {
	ev := w.own
	ev.Status = status
	ev.Reason = reason
	ev.Final = status.Terminal()
	return w.publish(at, ev)
}

// task publishes a status of an attempt, or with attempt 0 of the workflow's code about a task.
func (w *story) task(at float64, name string, attempt int32, status notifier.Status, reason string) *story {
	return w.publish(at, notifier.Event{TaskID: name, Attempt: attempt, Status: status, Reason: reason, Final: attempt == 0 && status.Terminal()})
}

// done publishes a task whose first attempt succeeds.
func (w *story) done(from, to float64, name string) *story {
	w.task(from, name, 0, notifier.StatusPending, "").task(from, name, 1, notifier.StatusRunning, "")
	return w.task(to, name, 1, notifier.StatusSuccess, "").task(to, name, 0, notifier.StatusSuccess, "")
}

var (
	declined = excerpt.Line("payment provider answered 402 card_declined: the issuer refused the charge of 42.00 EUR; "+
		strings.Repeat("request req_8fK2 went through gateway eu-1 and was not retried there; ", 20), 1024)
	longID = strings.Repeat("tenant/", 27) + "order-17 %"
)

// shop publishes a day of a shop: workflows in each state, among many that just run.
func (s *scene) shop(many int) {
	const running, failed, success = notifier.StatusRunning, notifier.StatusFailed, notifier.StatusSuccess
	for i := range many {
		s.start(fmt.Sprint("order-", 1000+i), "checkout", "", 300+float64(i)).done(0, 2, "reserve").task(2, "ship", 1, running, "")
	}
	s.start(longID, "checkout", "", 299)

	// It has failed after three attempts, of which the first timed out.
	s.start("order-400", "checkout", "", 7200).done(0, 4, "reserve").
		task(4, "charge", 1, running, "").task(34, "charge", 2, running, "").task(40, "charge", 2, failed, "gateway busy").
		task(44, "charge", 3, running, "").task(47, "charge", 3, failed, declined).task(47, "charge", 0, failed, declined).
		status(47, failed, declined)

	// order-9 has a lock for which order-17 waits.
	s.start("order-9", "checkout", "", 80).done(0, 1, "reserve").task(1, "charge-1042", 1, running, "").
		publish(2, notifier.Event{Kind: notifier.KindProgress, TaskID: "charge-1042", Attempt: 1, Data: []byte(`{"done":2,"of":5}`)})
	holder := &notifier.Wait{Lock: "customer/acme", Task: "charge-1042", WorkflowID: "order-9", Since: s.began.Add(-79 * time.Second)}
	s.start("order-17", "checkout", "", 76).done(0, 6, "reserve").
		task(6, "describe", 1, running, "").task(36, "describe", 1, failed, "context_length_exceeded").
		task(40, "describe", 2, running, "").task(52, "describe", 2, success, "").
		publish(8, notifier.Event{TaskID: "charge-1043", Attempt: 1, Status: notifier.StatusWaiting, Reason: "lock", Wait: holder})

	// The children of order-17.
	s.start("order-17/invoice", "invoice", "order-17", 66).done(0, 20, "render").status(20, success, "")
	s.start("order-17/label", "label", "order-17", 40).task(0, "print", 1, running, "")

	// It has succeeded.
	s.start("order-3", "checkout", "", 200).done(0, 3, "reserve").done(3, 14.5, "charge").status(14.5, success, "")
}
