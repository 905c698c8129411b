//go:build integration

package e2e

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/interceptors"
)

// withCodec replaces the client by one with the SDK's gRPC interceptor for codecs. It encodes headers too.
func (s *setup) withCodec(t *testing.T) {
	t.Helper()
	codec, err := converter.NewPayloadCodecGRPCClientInterceptor(converter.PayloadCodecGRPCClientInterceptorOptions{
		Codecs: []converter.PayloadCodec{converter.NewZlibCodec(converter.ZlibCodecOptions{AlwaysEncode: true})},
	})
	must(t, err)
	o := client.Options{Plugins: []client.Plugin{s.plugin}}
	o.ConnectionOptions.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(codec)}
	s.client = dialSetup(t, o).client
}

func TestHeartbeatWhoseDetailsAreStoredSlowlyReturns(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, withExternalPayloads)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		s.proxy.Delay(400 * time.Millisecond)
		defer s.proxy.Heal()
		activity.RecordHeartbeat(ctx, strings.Repeat("x", 50_000))
		return nil
	})
	options := attempts(1)
	options.HeartbeatTimeout = 20 * time.Second
	must(t, s.run(ctx, t, callActivities, calls{Options: options, Policy: interceptors.Critical}))
}

// The second attempt sends heartbeats while it waits, and is requeued several times.
func TestHeartbeatsOfAWaitKeepTheDetails(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		details  string
		hasCodec bool
	}{
		"that a codec has encoded":               {details: "item 7", hasCodec: true},
		"that are too large for Temporal itself": {details: strings.Repeat("x", 2_500_000)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newCuttable(t, withExternalPayloads, waitingForLocks(300*time.Millisecond))
			if test.hasCodec {
				s.withCodec(t)
			}
			failed, lockIsTaken := make(chan struct{}), make(chan struct{})
			var got atomic.Value
			o := observedBy(&observer{begins: func([]any) {}, ends: func(err error) {
				if err != nil && got.CompareAndSwap(nil, "") {
					close(failed)
					<-lockIsTaken
				}
			}})
			s.serve(t, o, func(ctx context.Context) error {
				if activity.GetInfo(ctx).Attempt == 1 {
					activity.RecordHeartbeat(ctx, test.details)
					return errors.New("item 8 failed")
				}
				var details string
				err := activity.GetHeartbeatDetails(ctx, &details)
				got.Store(details)
				return err
			})

			options := attempts(2)
			options.HeartbeatTimeout = 20 * time.Second
			run := s.start(ctx, t, callActivities, calls{Options: options, Lock: s.queue})
			<-failed
			lease := s.hold(ctx, t, s.queue)
			close(lockIsTaken)
			s.untilPending(ctx, t, run, "two attempts were requeued", pastAttempt(3))
			must(t, lease.Release(ctx))
			must(t, run.Get(ctx, nil))
			if got.Load() != test.details {
				t.Errorf("the retry got the details %.40q; want %.40q", got.Load(), test.details)
			}
		})
	}
}

func TestEagerActivityWithAnEncodedHeaderGetsMoreTime(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	s.withCodec(t)
	const timeout, wait = 30 * time.Second, 2 * time.Second
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		if left := timeLeft(ctx); left < timeout-wait {
			t.Errorf("the code has %v; want %v", left, timeout)
		}
		return nil
	})
	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(1), Lock: s.queue})
	s.untilPending(ctx, t, run, "the activity waits", hasWaited(wait))
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil))
}

func TestWorkflowWhoseIDIsNotASCIIWaitsAndCompletes(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, waitingForLocks(brief))
	s.serve(t, sdkworker.Options{}, succeed)
	lease := s.hold(ctx, t, s.queue)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: "注文-🚀-" + newID()}, callActivities, calls{Options: attempts(1), Lock: s.queue})
	s.untilPending(ctx, t, run, "the attempt was requeued", pastAttempt(1))
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil))
}

// The server leaves the namespace out of a task whose start it has retried.
func TestTaskWithoutANamespaceIsRequeued(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, waitingForLocks(brief))
	dropNamespace := func(
		ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, in, out, conn, opts...)
		if task, isTask := out.(*workflowservice.PollActivityTaskQueueResponse); isTask {
			task.WorkflowNamespace = ""
		}
		return err
	}
	s.client = dialSetup(t, client.Options{Plugins: []client.Plugin{s.plugin, &dialing{option: grpc.WithChainUnaryInterceptor(dropNamespace)}}}).client
	s.serve(t, sdkworker.Options{DisableEagerActivities: true}, succeed)

	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(1), Lock: s.queue})
	s.untilPending(ctx, t, run, "the attempt was requeued", pastAttempt(1))
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil))
}
