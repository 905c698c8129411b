package interceptors

import (
	"slices"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
)

// cancelLog notes when a run cancels the activities inside its holds. The header of a later activity names them, and its
// worker waits for them (holdcanceled.go), so that a refund does not overtake its charge. No command depends on it.
type cancelLog struct {
	sdk  sdkside.Outbound // nil until watch is called
	sent []*sentActivity  // oldest first; open, or canceled within cancelGrace
}

// sentActivity is an activity inside a hold, as the SDK has got it.
type sentActivity struct {
	ctx          workflow.Context
	future       workflow.Future
	scope        *scope
	activityType string
	scheduled    time.Time
	canceled     time.Time // zero if it is not
}

// watch starts the log, unless it runs. Call it only where another coroutine starts too. This one then never makes
// progress and never ends, so the SDK runs the others exactly as often as without it.
func (l *cancelLog) watch(ctx workflow.Context, run *workflowInbound) {
	if l.sdk != nil || inTestEnvironment(ctx) {
		return
	}
	l.sdk = run.sdk
	run.sdk.Go(ctx, "temporal-redis-cancellations", func(ctx workflow.Context) {
		run.await(ctx, func() bool {
			l.update(ctx)
			return false
		})
	})
}

// add notes an activity if it is inside a hold. One whose context is canceled already never starts.
func (l *cancelLog) add(ctx workflow.Context, activityType string, future workflow.Future) {
	around := scopeAround(ctx, activityType)
	if l.sdk == nil || around == nil || around.hasFirstRules || ctx.Err() != nil {
		return
	}
	l.sent = append(l.sent, &sentActivity{ctx: ctx, future: future, scope: around, activityType: activityType, scheduled: l.sdk.Now(ctx)})
}

// update notes the time of new cancellations, and forgets what nobody has to wait for.
func (l *cancelLog) update(ctx workflow.Context) {
	now := l.sdk.Now(ctx)
	l.sent = slices.DeleteFunc(l.sent, func(a *sentActivity) bool {
		if !a.canceled.IsZero() {
			return now.Sub(a.canceled) >= cancelGrace
		}
		if a.isCanceled() {
			a.canceled = now
			return false
		}
		return a.future.IsReady()
	})
}

func (a *sentActivity) isCanceled() bool {
	if a.future.IsReady() {
		if result := sdkside.Unwrap(a.future); result != nil {
			_, err := result.GetValueAndError()
			return temporal.IsCanceledError(err)
		}
	}
	return a.ctx.Err() != nil
}

// maxCancellations bounds the header.
const maxCancellations = 8

// before returns what a new activity inside a scope has to wait for.
func (l *cancelLog) before(ctx workflow.Context, s *scope) (all []cancellation) {
	ordered := s.outermostOrdered()
	if ordered == nil || l.sdk == nil {
		return nil
	}
	l.update(ctx)
	for _, a := range l.sent {
		if a.canceled.IsZero() || !a.scope.isWithin(ordered) {
			continue
		}
		next := cancellation{Type: a.activityType, Since: a.scheduled, Until: a.canceled.Add(cancelGrace)}
		switch {
		case slices.ContainsFunc(all, next.isCoveredBy):
		case len(all) < maxCancellations:
			all = append(all, next)
		default:
			all[len(all)-1] = all[len(all)-1].widenedFor(next)
		}
	}
	return all
}

// cancellation names canceled activities in a header. A workflow does not know their ids, so it stands for all of a type
// that have started since the first was scheduled. The times are the server's.
type cancellation struct {
	Type  string    `json:"type,omitempty"` // "": any
	Since time.Time `json:"since"`
	Until time.Time `json:"until"` // nobody waits beyond this
}

func (c cancellation) hasType(activityType string) bool {
	return c.Type == "" || c.Type == activityType
}

func (c cancellation) isCoveredBy(older cancellation) bool {
	return older.hasType(c.Type) && !older.Until.Before(c.Until)
}

func (c cancellation) widenedFor(newer cancellation) cancellation {
	c.Type = ""
	if newer.Until.After(c.Until) {
		c.Until = newer.Until
	}
	return c
}
