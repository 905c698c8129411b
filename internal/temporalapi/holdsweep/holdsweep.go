// Package holdsweep frees the holds of workflows that have closed without a release, for the activities and the
// calls of Acquire that wait for them.
//
// A hold follows the state of its workflow, not a timer. It is freed only
//
//   - after the event that closed its run,
//   - if the waiter's own namespace is the one that granted it, and no longer knows the run, or
//   - if it is a stray copy, which a majority of the masters does not have.
//
// In the first two cases the Sweeper waits until the workers have canceled the run's activities. So a closed
// workflow's hold is free after a minute, and that of a deleted one within 90 s.
package holdsweep

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/hold"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
)

const (
	// sweepEvery is the interval at which a worker reads the holders of a name for which activities wait.
	sweepEvery = 3 * time.Second
	// askEvery is the interval of the requests about one holder. Younger holds cost none.
	askEvery = 25 * time.Second
	// grace is the time from the close of a run until its holds are freed. The workers of its activities ask every 25 s
	// whether it has closed, so it allows for one request that fails.
	grace = 55 * time.Second
	// forgetAfter is how long a Sweeper remembers a name or a holder that nobody waits for.
	forgetAfter = 10 * time.Minute
	// requestTimeout bounds a request to Temporal.
	requestTimeout = 5 * time.Second
)

// Store is the part of hold.Store that a Sweeper needs.
type Store interface {
	Holders(ctx context.Context, name string, permits int) ([]hold.Holder, error)
	Free(ctx context.Context, name string, g hold.Grant) error
}

// Target is a lock or a limit for which an activity waits.
type Target struct {
	Name    string
	Permits int       // the highest number that may be held; 0 for a lock
	Oldest  time.Time // when its oldest holder got it; zero if unknown
}

// Waiter is what a sweep needs from the activity that waits.
type Waiter struct {
	Temporal  workflowservice.WorkflowServiceClient
	Namespace string
	Stop      <-chan struct{} // closed when its worker stops
}

// Sweeper has what one worker knows of the holders that its activities wait for. It is safe for concurrent use.
type Sweeper struct {
	log       *slog.Logger
	observe   func(age time.Duration)
	namespace namespace

	mu       sync.Mutex
	sweptAt  map[Target]time.Time // without Oldest
	holders  map[string]holder    // by token
	prunedAt time.Time
}

// holder is what Temporal has reported about the run of a hold.
type holder struct {
	askedAt time.Time
	freeAt  time.Time // zero while the run is open, as far as is known
	failed  bool      // the last request
	warned  bool
}

// note notes a response of Temporal. closedAt is zero unless the run has closed.
func (h *holder) note(closedAt time.Time, err error) {
	switch {
	case closedAt.IsZero():
		h.freeAt = time.Time{}
	case h.failed && time.Since(closedAt) > grace-askEvery: // the workers of its activities may not have reached Temporal either
		h.freeAt = time.Now().Add(askEvery + requestTimeout)
	case h.freeAt.IsZero():
		h.freeAt = closedAt.Add(grace)
	}
	h.failed = err != nil
}

func (h *holder) isDue() bool { return !h.freeAt.IsZero() && !time.Now().Before(h.freeAt) }

// New returns a Sweeper, which needs no Close. Each sweep calls observe with the ages of the holds that it finds.
func New(log *slog.Logger, observe func(age time.Duration)) *Sweeper {
	return &Sweeper{log: log, observe: observe, sweptAt: make(map[Target]time.Time), holders: make(map[string]holder)}
}

// IsDue reports whether the caller has to call Sweep now. It does no I/O.
func (s *Sweeper) IsDue(t Target) bool {
	if time.Since(t.Oldest) < askEvery {
		return false
	}
	t.Oldest = time.Time{}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.sweptAt[t]) < sweepEvery {
		return false
	}
	s.sweptAt[t] = time.Now()
	if time.Since(s.prunedAt) > forgetAfter {
		s.prunedAt = time.Now()
		maps.DeleteFunc(s.sweptAt, func(_ Target, at time.Time) bool { return time.Since(at) > forgetAfter })
		maps.DeleteFunc(s.holders, func(_ string, h holder) bool { return time.Since(h.askedAt) > forgetAfter })
	}
	return true
}

// Sweep checks all holders of a target, and frees those that are due. What fails is left to the next sweep.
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

	holders, err := store.Holders(ctx, t.Name, t.Permits)
	if err != nil {
		return
	}
	for _, h := range holders {
		if !h.IsStray {
			s.observe(h.Age())
		}
		if ctx.Err() != nil || h.Age() < askEvery {
			continue
		}
		if !h.IsStray && !s.isOver(ctx, w, h) {
			continue
		}
		if err := store.Free(ctx, t.Name, h.Grant); err == nil && !h.IsStray {
			s.log.InfoContext(ctx, "freed the hold of a workflow that has closed without a release", attributesOf(h)...)
		}
	}
}

// isOver reports whether the run of a hold has closed, and its activities were canceled. Only a response that it has
// just got can say so: a cluster that lags behind may not know a run at first.
func (s *Sweeper) isOver(ctx context.Context, w Waiter, h hold.Holder) bool {
	known, mustAsk := s.claimRequest(h.Token)
	if !mustAsk {
		return false
	}
	closedAt, err := s.closeTime(ctx, w, h.Run)
	known.note(closedAt, err)
	if code := codeOf(err); !known.warned && (code == codes.NotFound || code == codes.PermissionDenied) {
		known.warned = true
		s.log.WarnContext(ctx, "activities wait for a workflow that this worker cannot look up; "+
			"if it has closed, free its hold with `temporal-redis locks release`", append(attributesOf(h), "error", err)...)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.holders[h.Token] = known
	return known.isDue()
}

// claimRequest returns what is known of a holder, and whether the caller has to ask Temporal. Sweeps may overlap.
func (s *Sweeper) claimRequest(token string) (known holder, mustAsk bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known = s.holders[token]
	mustAsk = known.isDue() || (known.freeAt.IsZero() && time.Since(known.askedAt) >= askEvery)
	if mustAsk {
		known.askedAt = time.Now()
		s.holders[token] = known
	}
	return known, mustAsk
}

// closeTime returns a time by which a run had closed, or zero.
func (s *Sweeper) closeTime(ctx context.Context, w Waiter, run hold.Run) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	closedAt, err := history.CloseTime(ctx, w.Temporal, history.Run{Namespace: run.Namespace, WorkflowID: run.WorkflowID, RunID: run.RunID})
	wasDeleted := codeOf(err) == codes.NotFound && run.NamespaceID != "" && run.NamespaceID == s.NamespaceID(ctx, w.Temporal, w.Namespace)
	if wasDeleted || closedAt.After(time.Now()) { // the server's clock may be ahead
		return time.Now(), nil
	}
	return closedAt, err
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

func codeOf(err error) codes.Code { return serviceerror.ToStatus(err).Code() }

func attributesOf(h hold.Holder) []any {
	return []any{"op", "activity", "namespace", h.Run.Namespace, "workflow_id", h.Run.WorkflowID, "run_id", h.Run.RunID}
}
