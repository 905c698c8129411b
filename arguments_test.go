package temporalredis_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"

	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// No call may keep a string or a byte slice of its caller; see "The plugin is a guest in its program" in
// docs/architecture.md. Each test passes borrowed arguments to the calls of one type, and fails if any is still in use
// when the test ends. A call that deletes comes first, so that it cannot remove what another call has kept.

var noLog = slog.New(slog.DiscardHandler)

func storeOptions() redisstate.Options {
	return redisstate.Options{Logger: noLog, Registerer: prometheus.NewRegistry()}
}

func TestStore_keeps_no_argument(t *testing.T) {
	t.Parallel()
	r := newRequest(t)
	s := must(redisstate.NewStore(r.client, storeOptions()))
	defer r.end(s)
	entry := func(id string) redisstate.Entry {
		return redisstate.Entry{ID: r.text(id), Workflow: r.text("w"), Value: json.RawMessage(r.bytes("1"))}
	}

	must(s.Delete(r.ctx, redisstate.ID(r.text("a"))))
	must(s.DeleteWorkflow(r.ctx, r.text("w")))
	must(s.DeleteMetadata(r.ctx, r.text("m")))
	refs := must(s.Set(r.ctx, entry("a"), entry("b"), entry("c"), entry("d")))
	must(s.Add(r.ctx, entry("e")))
	r.server.FastForward(20 * time.Hour) // so that reads from Redis extend the TTL in the background
	must(s.Get(r.ctx, redisstate.ID(r.text("b"))))
	must(s.GetMany(r.ctx, redisstate.ID(r.text("c"))))
	must(s.Get(r.ctx, redisstate.Key{ID: r.text("d"), Digest: redisstate.Digest(r.text(string(refs[3].Digest)))}))
	must(s.Extend(r.ctx, time.Hour, redisstate.ID(r.text("a"))))
	must(s.ExtendWorkflow(r.ctx, r.text("w"), time.Hour))
	testinfra.Must(t, s.SetMetadata(r.ctx, r.text("m"), r.bytes("1"), 0))
	must(s.AddMetadata(r.ctx, r.text("n"), r.bytes("1"), 0))
	must(s.Metadata(r.ctx, r.text("m")))
	r.keep(refs, must(redisstate.NewConfig(r.text("a"), r.text("w"), json.RawMessage(r.bytes("1")))))
}

func TestStore_keeps_no_argument_of_a_reader_that_gives_up(t *testing.T) {
	t.Parallel()
	r := newRequest(t)
	ctx, giveUp := context.WithCancel(r.ctx)
	options := storeOptions()
	options.Source = redisstate.SourceFunc(func(context.Context, redisstate.Key) (redisstate.Entry, error) {
		giveUp()
		<-r.ended
		return redisstate.Entry{Value: 1}, nil
	})
	s := must(redisstate.NewStore(r.client, options))
	defer r.end(s)

	digest := must(s.RefOf(redisstate.Entry{ID: "a", Value: 1})).Digest
	_, err := s.Get(ctx, redisstate.Key{ID: r.text("a"), Digest: redisstate.Digest(r.text(string(digest)))})
	r.wantError(err, context.Canceled)
}

func TestCache_keeps_no_argument(t *testing.T) {
	t.Parallel()
	r := newRequest(t)
	ctx, giveUp := context.WithCancel(r.ctx)
	load := func(_ context.Context, id string) (int, error) {
		if id == "slow" {
			giveUp()
			<-r.ended
		}
		return 1, nil
	}
	c := must(redisstate.NewCache(r.client, redisstate.CacheOptions[int]{Kind: "row", Load: load}, storeOptions()))
	defer r.end(c)

	testinfra.Must(t, c.Invalidate(r.ctx, r.text("a")))
	must(c.Get(r.ctx, r.text("a")))
	must(c.GetMany(r.ctx, r.text("b")))
	_, err := c.Get(ctx, r.text("slow"))
	r.wantError(err, context.Canceled)
	changes := c.Changes()
	changes.Invalidate(r.text("c"))
	r.keep(changes)
	testinfra.Must(t, c.Change(r.ctx, []string{r.text("d")}, func(context.Context) (map[string]int, error) {
		r.isDown.Store(true) // so that the last step is retried in the background
		return map[string]int{}, nil
	}))
}

func TestSessionsAndCounters_keep_no_argument(t *testing.T) {
	t.Parallel()
	r := newRequest(t)
	options := storeOptions()
	options.Keys = must(redisstate.NewKeyRing(redisstate.EncryptionKey{ID: r.text("k"), Key: r.bytes("0123456789abcdef0123456789abcdef")}))
	sessions, counters := must(redisstate.NewSessions(r.client, options)), must(redisstate.NewCounters(r.client, options))
	defer r.end(sessions, counters)

	s := must(sessions.Open(r.text("run")))
	testinfra.Must(t, s.Delete(r.ctx, r.text("a")))
	testinfra.Must(t, s.Set(r.ctx, r.text("a"), r.bytes("1")))
	r.keep(s, must(s.Get(r.ctx, r.text("a"))))
	testinfra.Must(t, counters.Delete(r.ctx, r.text("a")))
	must(counters.Incr(r.ctx, r.text("a"), 1))
	testinfra.Must(t, counters.SetGauge(r.ctx, r.text("b"), 1))
}

func TestLocks_keep_no_argument(t *testing.T) {
	t.Parallel()
	r := newRequest(t)
	r.resumeBackground() // Acquire waits for it
	m := must(locking.New(r.client, locking.Options{
		Namespace: "temporal-redis", Logger: noLog, Registerer: prometheus.NewRegistry(),
	}))
	defer r.end(closerOf(m.Close))

	owner := locking.WithOwner(locking.Owner{Task: r.text("t"), WorkflowID: r.text("w")})
	r.keep(owner, must(m.Acquire(r.ctx, r.text("lock"), owner)))
	r.keep(must(m.Acquire(r.ctx, r.text("limit"), locking.WithPlaces(2))))
	r.keep(must(compozy.NewLockManager[*compozy.Lock](m, compozy.LockOptions{}).Acquire(r.ctx, r.text("other"), time.Minute)))
	testinfra.Must(t, m.Raise(r.ctx, r.text("lock"), 1))
}

func newPublisher(r *request) *notifier.BackgroundPublisher {
	return must(notifier.NewPublisher(r.client, notifier.PublisherOptions{Logger: noLog, Registerer: prometheus.NewRegistry(), Timeout: time.Minute}))
}

func newHub(r *request) *notifier.Hub {
	return must(notifier.NewSubscriber(r.client, notifier.SubscriberOptions{
		Logger: noLog, Registerer: prometheus.NewRegistry(), ConnectTimeout: time.Minute,
	}))
}

// A test of package notifier covers each field of an event.
func TestPublishers_keep_no_argument(t *testing.T) {
	t.Parallel()
	r := newRequest(t)
	p, hub := newPublisher(r), newHub(r)
	defer r.end(closerOf(p.Close), hub)
	progress := func(id string) notifier.Event {
		return notifier.Event{Kind: notifier.KindProgress, WorkflowID: r.text(id), TaskID: r.text("t"), Data: r.bytes("1")}
	}

	testinfra.Must(t, p.Publish(progress("a")))
	must(p.Append(r.ctx, notifier.Event{WorkflowID: r.text("b"), Status: notifier.StatusRunning}))
	paced := notifier.Pace(p, time.Hour)
	testinfra.Must(t, paced.Publish(progress("c")))
	testinfra.Must(t, paced.Publish(progress("c"))) // this one is held back
	r.keep(paced)

	streams := compozy.NewStreamPublisher(p, hub, compozy.StreamOptions[string, string, int64]{
		Event:    func(text string) (string, any) { return text, text },
		Envelope: func(e compozy.Envelope[string]) int64 { return e.ID },
	})
	must(streams.Publish(r.ctx, r.text("d"), r.text("token")))
	r.isDown.Store(true) // so that the publisher probes the stream's master in the background
	_, err := streams.Publish(r.ctx, r.text("e"), r.text("token"))
	r.wantError(err, notifier.ErrUnavailable)
}

// publishingHost is the host of a client's interceptor.
type publishingHost struct {
	wiring.NoRedis
	publisher notifier.Publisher
}

func (h publishingHost) Publisher() notifier.Publisher { return h.publisher }

// acceptingServer accepts each start and each termination. Like the SDK, it returns the caller's own id.
type acceptingServer struct {
	interceptor.ClientOutboundInterceptor
}

func (acceptingServer) ExecuteWorkflow(_ context.Context, in *interceptor.ClientExecuteWorkflowInput) (client.WorkflowRun, error) {
	return startedRun{id: in.Options.ID}, nil
}

func (acceptingServer) TerminateWorkflow(context.Context, *interceptor.ClientTerminateWorkflowInput) error {
	return nil
}

type startedRun struct {
	client.WorkflowRun
	id string
}

func (r startedRun) GetID() string  { return r.id }
func (startedRun) GetRunID() string { return "run" }

func TestClient_keeps_no_argument(t *testing.T) {
	t.Parallel()
	r := newRequest(t)
	p := newPublisher(r)
	defer r.end(closerOf(p.Close))
	c := must(interceptors.NewClient(publishingHost{publisher: p}, interceptors.Options{Logger: noLog})).InterceptClient(acceptingServer{})

	start := &client.StartWorkflowOptions{ID: r.text("a")}
	must(c.ExecuteWorkflow(r.ctx, &interceptor.ClientExecuteWorkflowInput{Options: start, WorkflowType: r.text("Order")}))
	terminate := &interceptor.ClientTerminateWorkflowInput{WorkflowID: r.text("b"), RunID: r.text("run"), Reason: r.text("why")}
	testinfra.Must(t, c.TerminateWorkflow(r.ctx, terminate))
	r.keep(c)
}

// idleSource is a status source that knows nothing.
type idleSource struct{}

func (idleSource) States(context.Context, string) ([]notifier.Event, error) {
	return nil, errors.ErrUnsupported
}

func (idleSource) QueueWithoutWorker(context.Context, string) (string, error) { return "", nil }

func TestSubscribers_keep_no_argument(t *testing.T) {
	t.Parallel()
	r := newRequest(t)
	r.resumeBackground() // Subscribe waits for it
	p, hub := newPublisher(r), newHub(r)
	n := compozy.NewNotificationSystem(r.client, p, hub, compozy.NotificationOptions[compozy.Message, compozy.NotificationMetrics]{
		Message: func(m compozy.Message) compozy.Message { return m },
		Metrics: func(m compozy.NotificationMetrics) compozy.NotificationMetrics { return m },
		Logger:  noLog,
	})
	defer r.end(n, hub, closerOf(p.Close))

	after := notifier.After(r.text("epoch"), 1)
	r.keep(after, must(hub.Subscribe(r.ctx, r.text("a"), after)))
	r.keep(view.NewInspector(idleSource{}, func() bool { return false }).Watch(r.ctx, r.text("a")))
	must(hub.States(r.ctx, r.text("b")))
	must(hub.Read(r.ctx, r.text("b"), 0, 0))
	r.keep(must(n.Subscribe(r.ctx, r.text("channel"))), must(n.SubscribePattern(r.ctx, r.text("channel*"))))
	r.keep(must(n.SubscribeToWorkflow(r.ctx, r.text("c"))), must(n.SubscribeToTask(r.ctx, r.text("t"))))
	data := map[string]any{r.text("k"): r.text("v")}
	testinfra.Must(t, n.PublishTaskEvent(r.ctx, r.text("t"), r.text("c"), r.text("event"), r.text("RUNNING"), data))
}
