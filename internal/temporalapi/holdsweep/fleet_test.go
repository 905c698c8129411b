package holdsweep

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
)

// sharedState is a hold.SweepState in memory.
type sharedState struct {
	mu         sync.Mutex
	leaseUntil time.Time
	result     string
	notes      string

	isRejected bool // as in a full Redis
	isReadOnly bool // Finish changes nothing
	killsOwner bool // the next worker that gets the lease dies
}

func (s *sharedState) Claim(_ context.Context, ttl time.Duration) (bool, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isRejected {
		return false, ""
	}
	if time.Now().Before(s.leaseUntil) {
		return true, s.result
	}
	s.leaseUntil, s.result = time.Now().Add(ttl), ""
	if s.killsOwner {
		s.killsOwner = false
		runtime.Goexit()
	}
	return false, ""
}

func (s *sharedState) Notes(context.Context) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.notes
}

func (s *sharedState) Finish(_ context.Context, notes, result string, ttl time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isRejected || s.isReadOnly {
		return
	}
	if notes != "" {
		s.notes = notes
	}
	if result == "" {
		ttl = 0
	}
	s.leaseUntil, s.result = time.Now().Add(ttl), result
}

func (s *sharedState) change(do func(*sharedState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do(s)
}

// unreachable is a Temporal that fails each request after a delay.
type unreachable struct {
	workflowservice.WorkflowServiceClient
	delay time.Duration
}

func (u unreachable) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	<-time.After(u.delay)
	return nil, serviceerror.NewUnavailable("down")
}

const fleetHolders = 20

// fleet has workers that wait behind fleetHolders holds. The runs have the ids "0", "1" and so on.
type fleet struct {
	world
	t *testing.T
}

func newFleet(t *testing.T) *fleet {
	t.Helper()
	f := &fleet{t: t, closedAt: map[string]*timestamppb.Timestamp{}, errs: map[string]error{}}
	for i := range fleetHolders {
		g := hold.Grant{Permit: i + 1, Token: fmt.Sprint(i), At: time.Now().Add(-time.Hour).UnixMicro()}
		f.holders = append(f.holders, hold.Holder{Grant: g, Run: hold.Run{NamespaceID: "own", RunID: g.Token}})
	}
	return f
}

// addWorker starts a worker that waits for the given time. It returns the last age that the worker has observed.
func (f *fleet) addWorker(temporal workflowservice.WorkflowServiceClient, lifetime time.Duration) *atomic.Int64 {
	age := new(atomic.Int64)
	s := New(slog.New(slog.DiscardHandler), func(d time.Duration) { age.Store(int64(d)) })
	ctx, cancel := context.WithTimeout(f.t.Context(), lifetime)
	var worker sync.WaitGroup
	f.t.Cleanup(worker.Wait)
	worker.Go(func() {
		defer cancel()
		for ctx.Err() == nil {
			if s.IsDue(Target{}) {
				s.Sweep(ctx, f, Waiter{Temporal: temporal}, Target{})
			}
			<-time.After(800 * time.Millisecond)
		}
	})
	<-time.After(130 * time.Millisecond) // workers are not in step
	return age
}

// end closes or deletes one run, and fails the test unless only that run's hold is freed, between 55 and 90 s later.
// It calls eachSecond meanwhile.
func (f *fleet) end(deletes bool, eachSecond func(elapsed time.Duration)) {
	f.t.Helper()
	began := time.Now()
	f.mu.Lock()
	if deletes {
		f.errs["7"] = serviceerror.NewNotFound("deleted")
	} else {
		f.closedAt["7"] = timestamppb.Now()
	}
	f.mu.Unlock()

	left := fleetHolders
	for elapsed := time.Duration(0); left == fleetHolders && elapsed < 90*time.Second; elapsed += time.Second {
		eachSecond(elapsed)
		<-time.After(time.Until(began.Add(elapsed + time.Second)))
		holders, _ := f.Holders(f.t.Context(), "", 0)
		left = len(holders)
	}
	if took := time.Since(began); left != fleetHolders-1 || took < grace {
		f.t.Errorf("%d of %d holders are left after %v", left, fleetHolders, took)
	}
	if f.isHolder("7") {
		f.t.Error("the run that has ended is still a holder")
	}
}

func TestFleet_queries_Temporal_as_often_as_one_worker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const rounds = 8
		f := newFleet(t)
		end := time.After(rounds * askEvery)
		var ages []*atomic.Int64
		for range 30 {
			ages = append(ages, f.addWorker(f, time.Hour))
		}
		<-end

		f.mu.Lock()
		defer f.mu.Unlock()
		if f.requests > rounds*fleetHolders {
			t.Errorf("got %d requests; want at most %d", f.requests, rounds*fleetHolders)
		}
		for i, age := range ages {
			if got := time.Duration(age.Load()); got < time.Hour+rounds*askEvery-2*sweepEvery {
				t.Errorf("worker %d has observed the age %v; want the current one", i, got)
			}
		}
	})
}

// Promise: hold-ends-with-workflow
func TestHold_of_a_closed_workflow_is_freed_within_90_s_despite_faults(t *testing.T) {
	t.Parallel()
	wrongNotes := func(offset time.Duration) func(*sharedState) {
		return func(s *sharedState) {
			const layout = `{"7":{"answered":%q,"free":%[2]q},"8":{"answered":%[1]q,"free":%[2]q}}`
			s.notes = fmt.Sprintf(layout, time.Now().Format(time.RFC3339Nano), time.Now().Add(offset).Format(time.RFC3339))
		}
	}
	for name, test := range map[string]struct {
		fault  func(*sharedState) // recurs every 25 s
		broken *unreachable       // the Temporal of five further workers
	}{
		"the owners of the lease die":    {fault: func(s *sharedState) { s.killsOwner = true }},
		"Redis rejects the lease":        {fault: func(s *sharedState) { s.isRejected = true }},
		"the lease never expires":        {fault: func(s *sharedState) { s.leaseUntil, s.isReadOnly = time.Now().Add(time.Hour), true }},
		"the notes are unreadable":       {fault: func(s *sharedState) { s.notes = "?" }},
		"the notes free holds too early": {fault: wrongNotes(-time.Hour)},
		"the notes free holds too late":  {fault: wrongNotes(time.Hour)},
		"other workers' lookups fail":    {broken: &unreachable{}},
		"other workers' lookups hang":    {broken: &unreachable{delay: requestTimeout}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for after := time.Duration(0); after < askEvery; after += 6 * time.Second {
				synctest.Test(t, func(t *testing.T) {
					f := newFleet(t)
					for range 5 {
						if test.broken != nil {
							f.addWorker(test.broken, time.Hour)
						}
						f.addWorker(f, time.Hour)
					}
					<-time.After(after)
					f.end(false, func(elapsed time.Duration) {
						if test.fault != nil && elapsed%askEvery == 0 {
							f.shared.change(test.fault)
						}
					})
				})
			}
		})
	}
}

// Temporal has no close time of a deleted run, so only the notes know when the grace period started.
func TestFleet_keeps_the_grace_period_while_its_workers_are_replaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const lifetime = 10 * time.Second
		f := newFleet(t)
		f.addWorker(f, lifetime)
		f.end(true, func(elapsed time.Duration) {
			if elapsed%lifetime == 0 {
				f.addWorker(f, lifetime)
			}
		})
	})
}
