package payloads

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2/server"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/testsuite"
	"golang.org/x/sync/semaphore"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestSelectDriver_leaves_details_unchanged_that_Redis_has_not_stored(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(*partialOutage){
		"Redis rejects them":    func(d *partialOutage) { d.reject(payloadOf(10)) },
		"other heartbeats hang": func(d *partialOutage) { d.heartbeatWrites.TryAcquire(maxConcurrent) },
	} {
		d := newPartialOutage(t)
		disturb(d)
		ctx, cancel := context.WithTimeout(OfHeartbeat(t.Context()), time.Second)
		if driver, err := d.SelectDriver(converter.StorageDriverSelectContext{Context: ctx}, payloadOf(10)); driver != nil || err != nil {
			t.Errorf("%s: got %T, %v; want no driver", name, driver, err)
		}
		cancel()
	}
}

func TestStore_needs_neither_Redis_nor_a_permit_for_details_that_SelectDriver_has_written(t *testing.T) {
	t.Parallel()
	master, details := mini.Start(t), payloadOf(10)
	d := newDriver(t, redisstate.Options{URL: "redis://" + master.Addr()})
	ctx, cancel := context.WithCancel(OfHeartbeat(testContext(t)))
	cancel()
	if driver, err := d.SelectDriver(converter.StorageDriverSelectContext{Context: ctx}, details); driver == nil {
		t.Fatalf("got no driver and %v for a canceled activity; want Redis", err)
	}
	// On a busy machine, SelectDriver returns while the write is still in flight.
	started, _ := d.earlyWrites.byPayload.Load(details)
	if write, ok := started.(*earlyWrite); ok {
		<-write.done
	}
	master.Close()
	call := converter.StorageDriverStoreContext{Context: ctx, Limiter: permits[*commonpb.Payload]{semaphore.NewWeighted(0)}}
	if claims, err := d.Store(call, []*commonpb.Payload{details}); err != nil || claims[0].ClaimData[claimID] == "" {
		t.Errorf("got %v, %v; want a claim for Redis", claims, err)
	}
}

func TestDetails_of_one_heartbeat_share_half_of_its_time(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var times heartbeatTimes
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), slow)
		for range 3 {
			half, done := times.firstHalf(ctx)
			<-half.Done()
			done()
		}
		cancel()
		synctest.Wait()
		if _, isKept := times.halves.Load(ctx.Done()); isKept || time.Since(began) != slow/2 {
			t.Errorf("the details took %v of %v; the heartbeat is still known: %t", time.Since(began), slow, isKept)
		}
	})
}

func TestSelectDriver_leaves_no_more_details_in_a_heartbeat_than_Temporal_accepts(t *testing.T) {
	t.Parallel()
	d, ctx, details := newPartialOutage(t), OfHeartbeat(testContext(t)), payloadOf(1_100_000)
	d.reject(details)
	for i, want := range []bool{true, false} {
		if stays := d.staysInRequest(converter.StorageDriverSelectContext{Context: ctx}, details); stays != want {
			t.Errorf("detail %d stays in the request: %t; want %t", i+1, stays, want)
		}
	}
}

func TestStore_gives_a_write_all_of_a_heartbeats_time(t *testing.T) {
	t.Parallel()
	d := newDriver(t, redisstate.Options{URL: "redis://" + mini.Start(t).Addr()})
	deadline, want := lastDeadline(d), time.Now().Add(firstTryTimeout)
	ctx, cancel := context.WithDeadline(OfHeartbeat(t.Context()), want)
	defer cancel()
	if _, err := d.storeOne(ctx, order, payloadOf(10)); err != nil || !deadline.Equal(want) {
		t.Errorf("got %v, and a deadline that is %v too early", err, want.Sub(*deadline))
	}
}

func TestLastHeartbeat_is_told_apart_from_the_calls_that_an_activity_makes(t *testing.T) {
	t.Parallel()
	check := func(ctx context.Context) error {
		for name, test := range map[string]struct {
			target      converter.StorageDriverTargetInfo
			isHeartbeat bool
		}{
			"no target":                     {nil, true},
			"the activity's workflow":       {order.Target, true},
			"the standalone activity":       {converter.StorageDriverActivityInfo{ActivityID: "a", RunID: "run", ActivityType: "Import"}, true},
			"a signal":                      {converter.StorageDriverWorkflowInfo{WorkflowID: "other", RunID: "run"}, false},
			"the start of another activity": {converter.StorageDriverActivityInfo{ActivityID: "b", ActivityType: "Import"}, false},
			"the completion of another one": {converter.StorageDriverActivityInfo{ActivityID: "b", RunID: "run"}, false},
		} {
			if got := isHeartbeat(markLastHeartbeat(ctx, test.target)); got != test.isHeartbeat {
				t.Errorf("%s: counts as a heartbeat: %t; want %t", name, got, test.isHeartbeat)
			}
		}
		return nil
	}
	env := new(testsuite.WorkflowTestSuite).NewTestActivityEnvironment()
	env.RegisterActivity(check)
	if _, err := env.ExecuteActivity(check); err != nil {
		t.Fatal(err)
	}
}

// newStalledDriver returns a driver whose Redis does not respond to some commands for payloads until resume is called.
func newStalledDriver(t *testing.T, commands ...string) (_ *Driver, resume func()) {
	master := mini.Start(t)
	stalled, resume := context.WithCancel(t.Context())
	master.Server().SetPreHook(func(_ *server.Peer, command string, args ...string) bool {
		if slices.Contains(commands, command) && strings.HasPrefix(args[0], "test:payloads:config:") {
			<-stalled.Done()
		}
		return false
	})
	return newDriver(t, redisstate.Options{URL: "redis://" + master.Addr()}), resume
}

func TestDetails_go_to_a_Redis_that_responds_but_is_slow_to_store_them(t *testing.T) {
	t.Parallel()
	d, resume := newStalledDriver(t, "SET")
	ctx, details := OfHeartbeat(testContext(t)), []*commonpb.Payload{payloadOf(1), payloadOf(2)}
	for i, detail := range details {
		if d.staysInRequest(converter.StorageDriverSelectContext{Context: ctx}, detail) {
			t.Fatalf("detail %d goes to Temporal", i+1)
		}
	}
	if d.earlyWrites.take(details[1]) != nil {
		t.Error("SelectDriver has waited for the second detail too")
	}
	resume()
	claims, err := d.Store(converter.StorageDriverStoreContext{Context: ctx}, details)
	if err != nil || claims[0].ClaimData[claimID] == "" || claims[1].ClaimData[claimID] == "" {
		t.Errorf("got %v, %v; want two claims for Redis", claims, err)
	}
}

func TestDetails_are_written_one_after_the_other_only_at_the_start_of_a_heartbeat(t *testing.T) {
	t.Parallel()
	for age, want := range map[time.Duration]bool{-time.Hour: true, slow: false} {
		d, ctx, second := newPartialOutage(t), OfHeartbeat(testContext(t)), payloadOf(2)
		_, done := d.heartbeats.firstHalf(ctx)
		done()
		d.heartbeats.of(ctx).began = time.Now().Add(-age)
		d.staysInRequest(converter.StorageDriverSelectContext{Context: ctx}, payloadOf(1))
		d.staysInRequest(converter.StorageDriverSelectContext{Context: ctx}, second)
		if got := d.earlyWrites.take(second) != nil; got != want {
			t.Errorf("after %v, SelectDriver writes the second detail: %t; want %t", age, got, want)
		}
	}
}

func TestDetails_go_to_Temporal_in_time_if_their_master_hangs(t *testing.T) {
	t.Parallel()
	d, _ := newStalledDriver(t, "SET", "PEXPIRE")
	ctx, cancel := context.WithTimeout(OfHeartbeat(t.Context()), firstTryTimeout)
	defer cancel()
	details := payloadOf(1)
	stays := d.staysInRequest(converter.StorageDriverSelectContext{Context: ctx}, details)
	if deadline, _ := ctx.Deadline(); !stays || time.Now().After(deadline) || d.earlyWrites.take(details) != nil {
		t.Errorf("the details stay in the request: %t, with %v left; want that in time, and the write forgotten", stays, time.Until(deadline))
	}
}

func TestStore_does_not_repeat_an_early_write_that_has_failed(t *testing.T) {
	t.Parallel()
	d, ctx, details := newPartialOutage(t), OfHeartbeat(testContext(t)), payloadOf(1)
	d.earlyWrites.start(ctx, details, func(context.Context) (map[string]string, error) { return nil, redisstate.ErrUnavailable })
	if claim, err := d.storeOne(ctx, order, details); err != nil || claim[claimPayload] == "" {
		t.Errorf("got %v, %v; want a claim with the payload", claim, err)
	}
}
