package payloads

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"golang.org/x/sync/semaphore"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

// permits is the SDK's limiter.
type permits[T any] struct{ *semaphore.Weighted }

func (p permits[T]) Permit(ctx context.Context, _ T, call func() error) error {
	if err := p.Acquire(ctx, 1); err != nil {
		return err
	}
	defer p.Release(1)
	return call()
}

// partialOutage has a driver whose Redis rejects the commands for some payloads, like a Cluster in which one master fails.
type partialOutage struct {
	*Driver
	rejections sync.Map // *atomic.Int32 by the payload's id
}

func newPartialOutage(t *testing.T) *partialOutage {
	master := mini.Start(t)
	o := &partialOutage{Driver: newDriver(t, redisstate.Options{URL: "redis://" + master.Addr(), MaxRetries: -1})}
	master.Server().SetPreHook(func(peer *server.Peer, _ string, args ...string) bool {
		if len(args) == 0 {
			return false
		}
		found, _ := o.rejections.Load(strings.TrimPrefix(args[0], "test:payloads:config:"))
		count, isRejected := found.(*atomic.Int32)
		if isRejected {
			count.Add(1)
			peer.WriteError("CLUSTERDOWN Hash slot not served")
		}
		return isRejected
	})
	return o
}

func (o *partialOutage) reject(payload *commonpb.Payload) (commands *atomic.Int32, repair func()) {
	raw, _ := encode(payload)
	commands = new(atomic.Int32)
	o.rejections.Store(idOf(raw), commands)
	return commands, func() { o.rejections.Delete(idOf(raw)) }
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestPayload_that_waits_delays_no_other(t *testing.T) {
	t.Parallel()
	for name, reads := range map[string]bool{"reads": true, "writes": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, d, onePermit := testContext(t), newPartialOutage(t), semaphore.NewWeighted(1)
			d.waitingReads, d.waitingWrites = semaphore.NewWeighted(1), semaphore.NewWeighted(1)
			d.history.takeInOutage(ctx, routeOf(ctx, order.Target), roomInHistory)
			startWaiting := func(payload *commonpb.Payload) (repair func() error) {
				claim := converter.StorageDriverClaim{ClaimData: storeAndReadBack(t, d.Driver, payload)}
				rejected, accept := d.reject(payload)
				result := make(chan error, 1)
				go func() {
					var err error
					if reads {
						_, err = d.retrieve(ctx, converter.StorageDriverRetrieveContext{Limiter: permits[converter.StorageDriverClaim]{onePermit}}, claim)
					} else {
						call := order
						call.Limiter = permits[*commonpb.Payload]{onePermit}
						_, err = d.storeOne(ctx, call, payload)
					}
					result <- err
				}()
				testinfra.EventuallyContext(ctx, t, "the payload is retried", func() bool { return rejected.Load() > 4 })
				return func() error {
					accept()
					return <-result
				}
			}
			repairFirst, repairSecond := startWaiting(payloadOf(1)), startWaiting(payloadOf(2))
			if err := errors.Join(repairSecond(), repairFirst()); err != nil {
				t.Error(err)
			}
		})
	}
}

// lastDeadline records the deadline of the driver's latest read or write.
func lastDeadline(d *Driver) *time.Time {
	deadline, connect := new(time.Time), d.storage.options.Connect
	d.storage.options.Connect = func(ctx context.Context) (*redisstate.Conn, redisstate.Options, error) {
		*deadline, _ = ctx.Deadline()
		return connect(ctx)
	}
	return deadline
}

func TestRead_may_take_as_long_as_the_clients_PoolTimeout_and_ReadTimeout(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"redis://", "redis+cluster://"} {
		d := newDriver(t, redisstate.Options{URL: scheme + mini.Start(t).Addr(), PoolTimeout: 10 * time.Second, ReadTimeout: 10 * time.Second})
		deadline, began := lastDeadline(d), time.Now()
		if storeAndReadBack(t, d, payloadOf(10)); deadline.Sub(began) < 20*time.Second {
			t.Errorf("%s: the first try has %v; want 20s", scheme, deadline.Sub(began))
		}
	}
}

func TestRead_gets_no_time_to_wait_for_a_connection_while_a_master_fails(t *testing.T) {
	t.Parallel()
	healthy, failed := mini.Start(t), mini.Start(t)
	slots := []redis.ClusterSlot{
		{End: 16382, Nodes: []redis.ClusterNode{{Addr: healthy.Addr()}}},
		{Start: 16383, End: 16383, Nodes: []redis.ClusterNode{{Addr: failed.Addr()}}},
	}
	client := redis.NewClusterClient(&redis.ClusterOptions{
		ReadTimeout: 10 * time.Second, PoolTimeout: 10 * time.Second,
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil },
	})
	t.Cleanup(func() { _ = client.Close() })
	conn, _, err := newDriver(t, redisstate.Options{Client: client}).connect(t.Context())
	testinfra.Must(t, err)
	failed.SetError("LOADING Redis is loading the dataset in memory")
	conn.Health().Start()
	testinfra.Eventually(t, "a read gets only the ReadTimeout", func() bool {
		return conn.Health().Status().State == redisstate.HealthDegraded && firstReadTimeout(conn) == 10*time.Second
	})
}

func TestRead_of_a_client_without_a_ReadTimeout_does_not_start_again(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: mini.Start(t).Addr(), ReadTimeout: -1})
	defer client.Close()
	d := newDriver(t, redisstate.Options{Client: client})
	deadline, began := lastDeadline(d), time.Now()
	if storeAndReadBack(t, d, payloadOf(10)); deadline.Sub(began) < waitLimit {
		t.Errorf("the first try has %v; want %v", deadline.Sub(began), waitLimit)
	}
}

func TestStore_retries_only_a_few_payloads_of_one_request_at_a_time(t *testing.T) {
	t.Parallel()
	ofStart := converter.StorageDriverStoreContext{Context: OfStart(t.Context()), Target: converter.StorageDriverWorkflowInfo{WorkflowID: "order"}}
	for want, call := range map[int]converter.StorageDriverStoreContext{1: order, 8: ofStart} {
		ctx, d := testContext(t), newPartialOutage(t)
		d.history.takeInOutage(ctx, routeOf(call.Context, call.Target), roomInHistory)
		var (
			all      []*commonpb.Payload
			commands []*atomic.Int32
		)
		for size := range 12 {
			all = append(all, payloadOf(size+1))
			rejected, _ := d.reject(all[size])
			commands = append(commands, rejected)
		}
		withCommands := func(atLeast int32) (payloads int) {
			for _, rejected := range commands {
				if rejected.Load() >= atLeast {
					payloads++
				}
			}
			return payloads
		}
		result := make(chan error, 1)
		go func() {
			_, err := d.Store(call, all)
			result <- err
		}()
		testinfra.EventuallyContext(ctx, t, "payloads are retried", func() bool { return withCommands(5) >= want })
		if got := withCommands(3); got != want {
			t.Errorf("%d payloads are retried; want %d", got, want)
		}
		d.rejections.Clear()
		if err := <-result; err != nil {
			t.Error(err)
		}
	}
}

func TestStore_warns_once_of_payloads_that_it_keeps_resending(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(testContext(t))
	d, log := newPartialOutage(t), new(telemetrytest.Log)
	d.options.Logger, d.longWait = slog.New(slog.NewTextHandler(log, nil)), time.Millisecond
	d.history.takeInOutage(ctx, routeOf(ctx, order.Target), roomInHistory)
	var writes sync.WaitGroup
	defer writes.Wait()
	defer cancel()
	for _, payload := range []*commonpb.Payload{payloadOf(1), payloadOf(2)} {
		rejected, _ := d.reject(payload)
		writes.Go(func() { _, _ = d.storeOne(ctx, order, payload) })
		testinfra.EventuallyContext(ctx, t, "the payload is retried", func() bool { return rejected.Load() > 4 })
	}
	warnings := func() int { return strings.Count(log.String(), "write_timeout") }
	testinfra.EventuallyContext(ctx, t, "a warning names the remedy", func() bool { return warnings() > 0 })
	if got := warnings(); got != 1 {
		t.Errorf("got %d warnings; want 1", got)
	}
}

func TestStore_does_not_blame_the_network_in_an_outage(t *testing.T) {
	t.Parallel()
	ctx, master, log := testContext(t), mini.Start(t), new(telemetrytest.Log)
	d := newDriver(t, redisstate.Options{URL: "redis://" + master.Addr(), MaxRetries: -1})
	d.options.Logger = slog.New(slog.NewTextHandler(log, nil))
	master.Close()
	conn, _, err := d.connect(ctx)
	testinfra.Must(t, err)
	testinfra.EventuallyContext(ctx, t, "the outage is known", func() bool { return !conn.Health().Available() })
	if d.warnOfLongWait(conn, 1); log.String() != "" {
		t.Errorf("got the log %q; want none", log.String())
	}
}
