package attempt

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/locking"
)

// The methods of Temporal that the tests of throttling look at.
const (
	polls      = "PollActivityTaskQueue"
	updates    = "UpdateActivityOptions"
	heartbeats = "RecordActivityTaskHeartbeat"
	results    = "RespondActivityTaskCompleted"
	failures   = "RespondActivityTaskFailed"
)

var errThrottled = serviceerror.NewResourceExhausted(enumspb.RESOURCE_EXHAUSTED_CAUSE_RPS_LIMIT, "namespace rate limit exceeded")

// simulation runs a worker of the SDK in the fake time of synctest, because throttling takes minutes. It stands for both
// Temporal and the worker's host, and dispatches each activity once. `make chaos` has the real server's rate limit.
type simulation struct {
	t       *testing.T
	started time.Time
	outage  time.Duration // Redis is unavailable for so long from the start
	service workflowservice.WorkflowServiceClient
	stop    func()
	worker  *Worker
	backlog chan *workflowservice.PollActivityTaskQueueResponse

	mu       sync.Mutex
	options  map[string]*activitypb.ActivityOptions // by activity id
	errs     map[string]error                       // by method
	accepted map[string]int                         // by method
	logged   strings.Builder

	denial    error     // the response to the worker's first token; nil until that expires
	renewedAt time.Time // when the worker gets its second token
}

func simulate(t *testing.T, outage time.Duration, test func(*testing.T, *simulation)) {
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{
			t: t, started: time.Now(), outage: outage, backlog: make(chan *workflowservice.PollActivityTaskQueueResponse, 1000),
			options: make(map[string]*activitypb.ActivityOptions), errs: make(map[string]error), accepted: make(map[string]int),
		}
		s.startWorker()
		defer func() {
			s.fail(nil, updates, heartbeats, results, failures)
			s.stop()
			<-time.After(time.Minute) // for the SDK's last timers
		}()
		test(t, s)
	})
}

func (s *simulation) startWorker() {
	logger := slog.New(slog.NewTextHandler(s, nil))
	s.worker = workerOf(s.t, s.Enter, Options{Logger: logger})
	around := &ofActivities{worker: s.worker}
	options := worker.Options{Interceptors: []interceptor.WorkerInterceptor{around}, DisableWorkflowWorker: true, WorkerStopTimeout: time.Minute}
	tasks, err := activitytask.Configure(&options, "queue", s.worker.options.Pause.HoldSlots)
	testinfra.Must(s.t, err)
	connection := &activitytask.Connection{Worker: func(string) *activitytask.Worker { return tasks }, Logger: logger}
	c, err := client.Dial(client.Options{
		HostPort: "passthrough:///unused", Logger: log.NewStructuredLogger(slog.New(slog.DiscardHandler)),
		HeadersProvider:    s,
		ContextPropagators: []workflow.ContextPropagator{activitytask.Propagator{}},
		ConnectionOptions:  client.ConnectionOptions{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(connection.Intercept, s.respond)}},
	})
	testinfra.Must(s.t, err)
	w := worker.New(c, "queue", options)
	w.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "act"})
	testinfra.Must(s.t, w.Start())
	s.service = c.WorkflowService()
	s.stop = sync.OnceFunc(func() {
		tasks.NoteStop()
		w.Stop()
		c.Close()
	})
	synctest.Wait()
}

func (s *simulation) Enter() (wiring.Resources, func(), error) {
	return wiring.Resources{Publisher: noPublisher{}, Health: s, LockHealth: s, Locks: s}, func() {}, nil
}
func (s *simulation) Available() bool { return time.Since(s.started) >= s.outage }

func (*simulation) Acquire(context.Context, string, ...locking.Option) (*locking.Lease, error) {
	return nil, locking.ErrNotAcquired
}

func (s *simulation) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logged.Write(line)
}

func (s *simulation) warnings() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(s.logged.String(), "docs/scaling.md#temporals-rate-limit")
}

// schedule adds activities to the backlog. They wait for Redis if pause is On.
func (s *simulation) schedule(count int, pause callheader.Mode, o workflow.ActivityOptions) {
	header := callheader.Header{Policy: callheader.Policy{Pause: pause}}
	header.CopyOptions(o, header.Policy, pause == callheader.On)
	s.dispatch(count, header, o)
}

func (s *simulation) dispatch(count int, header callheader.Header, o workflow.ActivityOptions) {
	encoded, err := callheader.Encode(header)
	testinfra.Must(s.t, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	for range count {
		id := rand.Text()
		options := &activitypb.ActivityOptions{
			StartToCloseTimeout: durationpb.New(cmp.Or(o.StartToCloseTimeout, time.Hour)), ScheduleToCloseTimeout: durationpb.New(o.ScheduleToCloseTimeout),
			RetryPolicy: &commonpb.RetryPolicy{MaximumAttempts: 1},
		}
		s.options[id] = proto.CloneOf(options)
		s.backlog <- &workflowservice.PollActivityTaskQueueResponse{
			TaskToken: []byte(id), ActivityId: id, Attempt: 1, ActivityType: &commonpb.ActivityType{Name: "act"},
			WorkflowExecution: &commonpb.WorkflowExecution{WorkflowId: id, RunId: id}, WorkflowType: new(commonpb.WorkflowType),
			Header: &commonpb.Header{Fields: map[string]*commonpb.Payload{callheader.Key: encoded}}, ScheduledTime: timestamppb.Now(),
			StartToCloseTimeout: options.GetStartToCloseTimeout(), ScheduleToCloseTimeout: options.GetScheduleToCloseTimeout(),
			HeartbeatTimeout: durationpb.New(o.HeartbeatTimeout), RetryPolicy: options.GetRetryPolicy(),
		}
	}
}

// fail makes these methods return err from now on, which may be nil.
func (s *simulation) fail(err error, methods ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, method := range methods {
		s.errs[method] = err
	}
}

// throttle rejects a poll for workflow tasks each second, until the given time after the start.
func (s *simulation) throttle(namespace string, until time.Duration) {
	s.fail(errThrottled, "PollWorkflowTaskQueue")
	go func() {
		count := 5 // at first, more than the sporadic rejections that delay no polls
		for ctx := s.t.Context(); time.Since(s.started) < until; <-time.After(time.Second) {
			for range count {
				_, _ = s.service.PollWorkflowTaskQueue(ctx, &workflowservice.PollWorkflowTaskQueueRequest{Namespace: namespace})
			}
			count = 1
		}
	}()
	synctest.Wait()
}

// expireToken denies the worker's token from now on. The worker gets a new one at the given time after the start.
func (s *simulation) expireToken(denial error, until time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denial, s.renewedAt = denial, s.started.Add(until)
}

func (s *simulation) GetHeaders(context.Context) (map[string]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.denial != nil && time.Now().After(s.renewedAt) {
		return map[string]string{"authorization": "second"}, nil
	}
	return map[string]string{"authorization": "first"}, nil
}

// runUntil returns at the given time after the start.
func (s *simulation) runUntil(at time.Duration) { <-time.After(time.Until(s.started.Add(at))) }

// want checks how many requests of a method Temporal has accepted by the given time after the start.
func (s *simulation) want(at time.Duration, method string, least, most int) {
	s.t.Helper()
	s.runUntil(at)
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := s.accepted[method]; got < least || got > most {
		s.t.Errorf("after %v, Temporal has accepted %d requests of %s; want %d to %d", at, got, method, least, most)
	}
}

// respond is the client's last gRPC interceptor. It uses no network.
func (s *simulation) respond(ctx context.Context, method string, request, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
	method = path.Base(method)
	if task, isPoll := reply.(*workflowservice.PollActivityTaskQueueResponse); isPoll {
		select {
		case next := <-s.backlog:
			<-time.After(10 * time.Millisecond) // the round trip, in which the previous task starts to wait
			proto.Merge(task, next)
			task.StartedTime = timestamppb.Now()
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	headers, _ := metadata.FromOutgoingContext(ctx)
	isAuthorized := slices.Equal(headers.Get("authorization"), []string{"second"}) || method == "GetSystemInfo"
	if s.denial != nil && !isAuthorized {
		return serviceerror.ToStatus(s.denial).Err()
	}
	if err := s.errs[method]; err != nil {
		return serviceerror.ToStatus(err).Err()
	}
	s.accepted[method]++
	if updated, isUpdate := reply.(*workflowservice.UpdateActivityOptionsResponse); isUpdate {
		update, _ := request.(*workflowservice.UpdateActivityOptionsRequest)
		options := s.options[update.GetId()]
		if slices.Contains(update.GetUpdateMask().GetPaths(), "start_to_close_timeout") {
			options.StartToCloseTimeout = update.GetActivityOptions().GetStartToCloseTimeout()
		}
		updated.ActivityOptions = proto.CloneOf(options)
	}
	return nil
}
