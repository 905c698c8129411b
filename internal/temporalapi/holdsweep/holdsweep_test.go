package holdsweep

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	namespacepb "go.temporal.io/api/namespace/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
)

// world is Redis and Temporal. The runs are open until a time or an error is set for them.
type world struct {
	workflowservice.WorkflowServiceClient
	shared sharedState

	mu       sync.Mutex
	holders  []hold.Holder
	closedAt map[string]*timestamppb.Timestamp // by run id
	errs     map[string]error
	requests int
}

func (w *world) SweepState(string, int, string) hold.SweepState { return &w.shared }

func (w *world) Holders(context.Context, string, int) ([]hold.Holder, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.holders), nil
}

func (w *world) isHolder(runID string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.holders, func(h hold.Holder) bool { return h.Run.RunID == runID })
}

func (w *world) Free(_ context.Context, _ string, freed hold.Holder) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.holders = slices.DeleteFunc(w.holders, func(h hold.Holder) bool { return h.Grant == freed.Grant })
	return nil
}

func (w *world) DescribeWorkflowExecution(
	_ context.Context, r *workflowservice.DescribeWorkflowExecutionRequest, _ ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requests++
	run := r.GetExecution().GetRunId()
	info := &workflowpb.WorkflowExecutionInfo{CloseTime: w.closedAt[run]}
	return &workflowservice.DescribeWorkflowExecutionResponse{WorkflowExecutionInfo: info}, w.errs[run]
}

func (*world) DescribeNamespace(
	context.Context, *workflowservice.DescribeNamespaceRequest, ...grpc.CallOption,
) (*workflowservice.DescribeNamespaceResponse, error) {
	return &workflowservice.DescribeNamespaceResponse{NamespaceInfo: &namespacepb.NamespaceInfo{Id: "own"}}, nil
}

func TestSweeper(t *testing.T) {
	t.Parallel()
	const never, holders = 10 * time.Minute, 3
	notFound := serviceerror.NewNotFound("workflow execution not found")
	for name, test := range map[string]struct {
		namespaceID string
		closes      bool
		serverAhead time.Duration
		err         error
		isStray     bool
		isFreed     bool
		warns       bool
	}{
		"frees a closed run":                   {closes: true, isFreed: true},
		"frees a run of another namespace":     {namespaceID: "other", closes: true, isFreed: true},
		"frees a run whose server is ahead":    {closes: true, serverAhead: time.Hour, isFreed: true},
		"frees a deleted run":                  {namespaceID: "own", err: notFound, isFreed: true},
		"frees a stray copy":                   {isStray: true, isFreed: true},
		"keeps an open run":                    {namespaceID: "own"},
		"keeps a run of another cluster":       {namespaceID: "other", err: notFound, warns: true},
		"keeps a run of an unknown cluster":    {err: notFound, warns: true},
		"keeps a run that it may not look up":  {namespaceID: "other", err: serviceerror.NewPermissionDenied("no", ""), warns: true},
		"keeps a run while Temporal is silent": {namespaceID: "own", err: serviceerror.NewUnavailable("down")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for closesAfter := 30 * time.Second; closesAfter < 30*time.Second+2*askEvery; closesAfter += time.Second {
				synctest.Test(t, func(t *testing.T) {
					var log strings.Builder
					var oldest time.Duration
					logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
					s := New(logger, func(age time.Duration) { oldest = max(oldest, age) })
					w := &world{closedAt: map[string]*timestamppb.Timestamp{}, errs: map[string]error{}}
					began := time.Now()
					for i := range holders {
						g := hold.Grant{Permit: i + 1, Token: fmt.Sprint(i), At: began.UnixMicro()}
						w.holders = append(w.holders, hold.Holder{Grant: g, Run: hold.Run{NamespaceID: test.namespaceID, RunID: g.Token}})
					}
					// wait sweeps like a waiter, and returns how long it took until a permit was free.
					wait := func(atMost time.Duration) time.Duration {
						from := time.Now()
						for len(w.holders) == holders && time.Since(from) < atMost {
							<-time.After(800 * time.Millisecond)
							if target := (Target{Name: "tenant", Permits: holders, Oldest: began}); s.IsDue(target) {
								s.Sweep(t.Context(), w, Waiter{Temporal: w}, target)
							}
						}
						return time.Since(from)
					}

					wait(closesAfter)
					youngest := &w.holders[holders-1]
					youngest.IsStray = test.isStray
					w.errs[youngest.Token] = test.err
					if test.closes {
						w.closedAt[youngest.Token] = timestamppb.New(time.Now().Add(test.serverAhead))
					}
					took := wait(never)

					isTooEarly := !test.isStray && took < grace
					if isFreed := len(w.holders) == holders-1; isFreed != test.isFreed || isTooEarly || (isFreed && took > 90*time.Second) {
						t.Errorf("%d holders are left after %v", len(w.holders), took)
					}
					if !w.isHolder("0") || !w.isHolder("1") {
						t.Errorf("got the holders %+v; want the two older ones to stay", w.holders)
					}
					if most := holders*int(time.Since(began)/askEvery) + 1; w.requests > most {
						t.Errorf("got %d requests; want at most %d", w.requests, most)
					}
					if age := time.Since(began); oldest > age || oldest < age-2*sweepEvery {
						t.Errorf("got the age %v; want about %v", oldest, age)
					}
					if warnings := strings.Count(log.String(), "locks release"); warnings > 1 || (warnings == 1) != test.warns {
						t.Errorf("got the log %q; want a warning: %v", log.String(), test.warns)
					}
				})
			}
		})
	}
}

func TestSweeper_trusts_no_single_response(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		first   error
		closes  bool
		isFreed bool
	}{
		"a run that a lagging cluster did not know stays": {first: serviceerror.NewNotFound("not replicated yet")},
		"activities get their time after an outage":       {first: serviceerror.NewUnavailable("down"), closes: true, isFreed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				longAgo := time.Now().Add(-time.Hour)
				w := &world{closedAt: map[string]*timestamppb.Timestamp{}, errs: map[string]error{"run": test.first}}
				w.holders = []hold.Holder{{Token: "a", At: longAgo.UnixMicro(), Run: hold.Run{NamespaceID: "own", RunID: "run"}}}
				s := New(slog.New(slog.DiscardHandler), func(time.Duration) {})
				s.Sweep(t.Context(), w, Waiter{Temporal: w}, Target{})

				clear(w.errs)
				if test.closes {
					w.closedAt["run"] = timestamppb.New(longAgo)
				}
				began := time.Now()
				for len(w.holders) > 0 && time.Since(began) < 10*time.Minute {
					<-time.After(sweepEvery)
					s.Sweep(t.Context(), w, Waiter{Temporal: w}, Target{})
				}
				if took := time.Since(began); (len(w.holders) == 0) != test.isFreed || took < 2*askEvery {
					t.Errorf("%d holders are left after %v", len(w.holders), took)
				}
			})
		})
	}
}
