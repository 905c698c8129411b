package notifier

import (
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
)

// previousRun is the last status of the run before the newest. Temporal starts the next run of a cron or retried
// workflow immediately, so without this record the failure would vanish from the web UI and the CLI before anyone saw
// it.
type previousRun struct {
	id      string
	created time.Time
	status  Status
	reason  string
	final   bool
}

// add records the status of ev, which is an event of an earlier run. Only the newest of the earlier runs is kept.
func (p *previousRun) add(ev *Event) {
	isNewer := ev.RunCreated.After(p.created)
	if ev.RunID == p.id {
		isNewer = !p.status.Terminal()
	}
	if isNewer && !ev.RunCreated.IsZero() {
		*p = previousRun{id: ev.RunID, created: ev.RunCreated, status: ev.Status, reason: ev.Reason, final: ev.Final}
	}
}

// followsFailure reports whether the run has no result yet, and the previous run has failed.
func (r *Run) followsFailure() bool {
	p := r.previous
	return !r.Status.Terminal() && p.id != r.RunID && p.status.Failure() && !reason.IsTermination(p.reason)
}

// awaitsRetry reports whether Temporal has created the run after a failure, and the run has not begun.
func (r *Run) awaitsRetry() bool {
	return r.followsFailure() && !r.previous.final && r.Status == StatusPending
}

// previousFailure returns a note that the previous run has failed, followed by text, which describes its error. It
// returns "" unless followsFailure is true.
func (r *Run) previousFailure(text string) string {
	if !r.followsFailure() {
		return ""
	}
	return strings.TrimSuffix(reason.PreviousRunFailed+": "+text, ": ")
}
