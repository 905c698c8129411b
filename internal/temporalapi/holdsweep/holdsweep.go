// Package holdsweep frees the holds of workflows that have closed without a release, for the activities and the
// calls of Acquire that wait for them.
//
// A hold follows the state of its workflow, not a timer. It is freed only
//
//   - after the event that closed its run,
//   - if the waiter's own namespace is the one that granted it, and no longer knows the run, or
//   - if it is a stray copy, which a majority of the masters does not have.
//
// In the first two cases the Sweeper waits until the workers have canceled the run's activities. So a closed workflow's
// hold is free after a minute, and a deleted workflow's hold within 90 s.
//
// # One worker at a time
//
// The workers of a Temporal namespace share the sweeps of a name. A sweep takes a lease in Redis, reads the notes of
// earlier sweeps, checks the holders that are due, and stores the notes again. The lease then stays for 2 s more, with
// the result of the sweep as its value. So the requests to Temporal do not grow with the workers, and a worker that dies
// takes no knowledge with it. A worker that could not look up a holder releases the lease, so that another worker tries.
//
// The lease and the notes are advisory. A worker also sweeps if Redis rejects its claim, or if it has seen no new result
// for 15 s. Notes only decide when a worker queries Temporal: it frees a hold only after a response of its own.
package holdsweep

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
)

const (
	// sweepEvery is the interval at which a worker tries to sweep a name for which activities wait.
	sweepEvery = 3 * time.Second
	// askEvery is how often Temporal is queried about the workflow of one hold. Holds that are younger than this cause
	// no query.
	askEvery = 25 * time.Second
	// grace is the time from the close of a run until its holds are freed, 55 s. It gives workers time to cancel the
	// run's activities. They check once in each activitytask.Round whether the run has closed, so two rounds allow for
	// one failed check.
	grace = 2*activitytask.Round + 5*time.Second
	// forgetAfter is how long a Sweeper remembers a name or a holder that nobody waits for.
	forgetAfter = 10 * time.Minute
	// requestTimeout bounds a request to Temporal.
	requestTimeout = 5 * time.Second
	// maxConcurrentChecks limits the requests to Temporal that one sweep has in flight.
	maxConcurrentChecks = 8
	// maxSweepTime is the time after which a sweep starts no more checks. The unchecked holders are left to the next sweep.
	maxSweepTime = 2 * time.Second
	// leaseTTL is the TTL of the lease during a sweep, and is longer than a sweep takes. If a worker dies during its
	// sweep, the other workers wait this long.
	leaseTTL = maxSweepTime + requestTimeout + time.Second
	// resultTTL is how long the lease stays after a sweep. It ends before the same worker's next sweep.
	resultTTL = 2 * time.Second
	// maxResultAge is how long a worker waits for a new result of another worker's sweep. After that, it sweeps even
	// without the lease.
	maxResultAge = 15 * time.Second
	// maxClockSkew is how far the clock of another worker may be ahead before its notes are ignored.
	maxClockSkew = 5 * time.Second
)

// Store is the part of hold.Store that a Sweeper needs.
type Store interface {
	Holders(ctx context.Context, name string, permits int) ([]hold.Holder, error)
	Free(ctx context.Context, name string, h hold.Holder) error
	SweepState(name string, permits int, namespace string) hold.SweepState
}

// Target is a lock or a limit for which an activity waits.
type Target struct {
	Name    string
	Permits int       // the highest permit number that may be held; 0 for a lock
	Oldest  time.Time // when the oldest holder acquired the lock or permit; zero if unknown
}

// Waiter is what a sweep needs from the activity that waits.
type Waiter struct {
	Temporal  workflowservice.WorkflowServiceClient
	Namespace string
	Stop      <-chan struct{} // closed when its worker stops
}

// Sweeper checks the holds that one worker's activities wait for, and frees the holds of closed workflows. It is safe
// for concurrent use.
type Sweeper struct {
	log       *slog.Logger
	observe   func(age time.Duration)
	namespace namespace
	ledger    ledger

	mu       sync.Mutex
	targets  map[Target]progress // Target.Oldest is zero in the keys
	prunedAt time.Time
}

// progress is what a worker knows of the sweeps of one target.
type progress struct {
	dueAt      time.Time // when IsDue last returned true
	lastResult result    // the last result that another worker has reported
	sweptAt    time.Time // when this worker last swept, or saw a new result
}

// result is what a sweep without failures reports to the other workers.
type result struct {
	AtMicros  int64         `json:"at"`                  // when the sweep ended, so that each sweep has a different result
	OldestAge time.Duration `json:"oldest_ns,omitempty"` // the age of the oldest hold; 0 without any
}

// New returns a Sweeper, which needs no Close. Each sweep calls observe with the age of the oldest hold.
func New(log *slog.Logger, observe func(age time.Duration)) *Sweeper {
	return &Sweeper{log: log, observe: observe, ledger: ledger{holders: make(map[string]*holder)}, targets: make(map[Target]progress)}
}

// IsDue reports whether the caller has to call Sweep now. It does no I/O.
func (s *Sweeper) IsDue(t Target) bool {
	if time.Since(t.Oldest) < askEvery {
		return false
	}
	t.Oldest = time.Time{}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.targets[t]
	if time.Since(p.dueAt) < sweepEvery {
		return false
	}
	p.dueAt = time.Now()
	s.targets[t] = p
	if time.Since(s.prunedAt) > forgetAfter {
		s.prunedAt = time.Now()
		maps.DeleteFunc(s.targets, func(_ Target, p progress) bool { return time.Since(p.dueAt) > forgetAfter })
		s.ledger.prune()
	}
	return true
}

// Sweep checks the holders of a target, and frees the holds of workflows that closed long enough ago. It leaves that to
// another worker if that worker has the lease. The next sweep retries any check that fails.
func (s *Sweeper) Sweep(ctx context.Context, store Store, w Waiter, t Target) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-w.Stop:
			cancel()
		case <-ctx.Done():
		}
	}()

	shared := store.SweepState(t.Name, t.Permits, w.Namespace)
	if !s.claim(ctx, shared, t) {
		return
	}
	holders, err := store.Holders(ctx, t.Name, t.Permits)
	succeeded := err == nil
	oldestAge := oldestAgeOf(holders)
	s.observeAge(oldestAge)

	var notes string
	holders = slices.DeleteFunc(holders, func(h hold.Holder) bool { return h.Age() < askEvery })
	if succeeded && len(holders) > 0 {
		if due := s.ledger.due(holders, shared.Notes(ctx)); len(due) > 0 {
			succeeded = s.checkAll(ctx, store, w, t.Name, due)
			notes = s.ledger.notes(holders)
		}
	}
	var report []byte
	if succeeded {
		report, _ = json.Marshal(result{AtMicros: time.Now().UnixMicro(), OldestAge: oldestAge}) // numbers can always be encoded
	}
	shared.Finish(ctx, notes, string(report), resultTTL)
}

// claim requests the lease, and reports whether this worker has to sweep.
func (s *Sweeper) claim(ctx context.Context, shared hold.SweepState, t Target) bool {
	isTaken, report := shared.Claim(ctx, leaseTTL)
	var latest result
	hasResult := json.Unmarshal([]byte(report), &latest) == nil
	s.observeAge(latest.OldestAge)

	t.Oldest = time.Time{}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.targets[t]
	if p.sweptAt.IsZero() || (hasResult && latest != p.lastResult) {
		p.lastResult = latest
		p.sweptAt = time.Now()
	}
	mustSweep := !isTaken || time.Since(p.sweptAt) >= maxResultAge
	if mustSweep {
		p.sweptAt = time.Now()
	}
	s.targets[t] = p
	return mustSweep
}

func (s *Sweeper) observeAge(age time.Duration) {
	if age > 0 {
		s.observe(age)
	}
}

// checkAll checks holders for up to maxSweepTime, and reports whether all of those checks succeeded.
func (s *Sweeper) checkAll(ctx context.Context, store Store, w Waiter, name string, holders []hold.Holder) bool {
	began := time.Now()
	var failed atomic.Bool
	var checks errgroup.Group
	checks.SetLimit(maxConcurrentChecks)
	for _, h := range holders {
		checks.Go(func() error {
			if ctx.Err() == nil && time.Since(began) < maxSweepTime && !s.check(ctx, store, w, name, h) {
				failed.Store(true)
			}
			return nil
		})
	}
	_ = checks.Wait() // no check returns an error
	return !failed.Load()
}

// check frees a hold if its run has closed and its activities were canceled. It always queries Temporal first instead
// of trusting an earlier response, because a Temporal cluster that lags behind may at first report an open run as
// unknown. check returns false if this worker cannot look up the run.
func (s *Sweeper) check(ctx context.Context, store Store, w Waiter, name string, h hold.Holder) bool {
	if h.IsStray {
		_ = store.Free(ctx, name, h) // the next sweep tries again
		return true
	}
	if !s.ledger.beginRequest(h) {
		return false
	}
	run, err := s.lookUp(ctx, w, h.Run)
	if code := codeOf(err); (code == codes.NotFound || code == codes.PermissionDenied) && s.ledger.isFirstWarning(h) {
		s.log.WarnContext(ctx, "activities wait for a workflow that this worker cannot look up; "+
			"if it has closed, free its hold with `temporal-redis locks release`", append(attributesOf(h), "error", err)...)
	}
	mayFree := s.ledger.endRequest(h, run, err)
	if mayFree && store.Free(ctx, name, h) == nil {
		s.log.InfoContext(ctx, "freed the hold of a workflow that has closed without a release", attributesOf(h)...)
	}
	return err == nil
}

// lookUp queries Temporal for the state of a run.
func (s *Sweeper) lookUp(ctx context.Context, w Waiter, run hold.Run) (runState, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	closedAt, err := history.CloseTime(ctx, w.Temporal, history.Run{Namespace: run.Namespace, WorkflowID: run.WorkflowID, RunID: run.RunID})
	wasDeleted := codeOf(err) == codes.NotFound && run.NamespaceID != "" && run.NamespaceID == s.NamespaceID(ctx, w.Temporal, w.Namespace)
	if wasDeleted || closedAt.After(time.Now()) { // the server's clock may be ahead
		return runState{isClosed: true}, nil
	}
	return runState{isClosed: !closedAt.IsZero(), closedAt: closedAt}, err
}

// NamespaceID returns the id of the worker's namespace, or "" if the server does not report it. Only the first call
// makes a request, unless that fails.
func (s *Sweeper) NamespaceID(ctx context.Context, temporal workflowservice.WorkflowServiceClient, name string) string {
	n := &s.namespace
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.id == "" && time.Since(n.askedAt) > askEvery {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
		defer cancel()
		described, _ := temporal.DescribeNamespace(ctx, &workflowservice.DescribeNamespaceRequest{Namespace: name})
		n.id, n.askedAt = described.GetNamespaceInfo().GetId(), time.Now()
	}
	return n.id
}

// namespace is what a Sweeper knows of the namespace of its worker.
type namespace struct {
	mu      sync.Mutex // held during the request
	id      string
	askedAt time.Time
}

// oldestAgeOf returns the age of the oldest hold, or 0.
func oldestAgeOf(holders []hold.Holder) (oldest time.Duration) {
	for _, h := range holders {
		if !h.IsStray {
			oldest = max(oldest, h.Age())
		}
	}
	return oldest
}

func codeOf(err error) codes.Code { return serviceerror.ToStatus(err).Code() }

func attributesOf(h hold.Holder) []any {
	return []any{"op", "activity", "namespace", h.Run.Namespace, "workflow_id", h.Run.WorkflowID, "run_id", h.Run.RunID}
}
