package limits

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// ReportEvery is the base interval between two reports. Every namesPerReport names in the report add another
	// ReportEvery, so that a process writes about 50 KB a second at most.
	ReportEvery    = time.Second
	namesPerReport = 500
	// reportGrace is for how long Redis keeps a report after the next one was due.
	reportGrace = 5 * time.Second
	// repeatAfter is how long a process waits before it stores an unchanged report again. It is well below reportGrace,
	// so the stored report does not expire meanwhile.
	repeatAfter = 2500 * time.Millisecond
	// returnGrace is how long a requeued activity still counts as a waiter after its retry delay is over. Temporal's
	// timers can fire that much too late.
	returnGrace = time.Second
)

// Reporter counts the waiters, starts and pollers of one process, and stores them in Redis for Admin.List. It is safe for
// concurrent use.
type Reporter struct {
	view    *View
	process string // the name of this process, as operators see it

	mu      sync.Mutex
	tallies map[ID]*tally // a tally is deleted when the View forgets its limit or lock
}

// tally holds a Reporter's waiters, starts and pollers for one limit or lock.
type tally struct {
	waiters    map[string]*waiter
	starts     Starts
	identities []string // the worker identities under which this process polls the task queue
}

// waiter is an activity that waits for a limit or a lock, in this process or requeued by it.
type waiter struct {
	since time.Time
	until time.Time // when a requeued activity stops counting; zero while it waits in this process
}

// CountWaiter counts an activity as a waiter in Admin.List, until done is called. If the attempt was requeued, pass the
// retry delay to done, and the activity keeps counting until its next attempt is due. Otherwise pass 0. activity must
// be the same for all attempts of the activity, and since is when it started to wait.
func (r *Reporter) CountWaiter(id ID, activity string, since time.Time) (done func(requeuedFor time.Duration)) {
	r.view.touch(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	waiters, w := r.tallyOf(id).waiters, &waiter{since: since}
	waiters[activity] = w

	return func(requeuedFor time.Duration) {
		r.mu.Lock()
		defer r.mu.Unlock()
		switch {
		case waiters[activity] != w: // a later attempt has replaced this waiter
		case requeuedFor > 0:
			w.until = time.Now().Add(requeuedFor + returnGrace)
		default:
			delete(waiters, activity)
		}
	}
}

// CountStart counts an activity that starts under a limit, for Status.StartsPerMinute.
func (r *Reporter) CountStart(id ID) {
	redisNow := r.view.touch(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tallyOf(id).starts[MillisOf(redisNow.Truncate(startsStep))]++
}

// NotePoller records the identity under which this process polls a task queue that has a limit.
func (r *Reporter) NotePoller(queue, identity string) {
	id := ID{Kind: Queue, Name: queue}
	r.view.touch(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tallyOf(id); identity != "" && !slices.Contains(t.identities, identity) {
		kept := t.identities[max(len(t.identities)-maxIdentities+1, 0):]
		t.identities = append(slices.Clone(kept), identity) // copy, because a report may still use the old slice
	}
}

// tallyOf returns the tally of a name. The caller holds the mutex.
func (r *Reporter) tallyOf(id ID) *tally {
	if r.tallies[id] == nil {
		r.tallies[id] = &tally{waiters: make(map[string]*waiter), starts: make(Starts)}
	}
	return r.tallies[id]
}

func (r *Reporter) hasWaiters(id ID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.tallies[id]
	return t != nil && len(t.waiters) > 0
}

func (r *Reporter) forget(id ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.tallies, id)
}

// reportUntil stores reports until ctx ends, and then removes the last one. It ignores errors: the sync logs a
// missing permission, and the health monitor an outage.
func (r *Reporter) reportUntil(ctx context.Context) {
	v := r.view
	keys := []string{v.space.LimitReport(v.id), v.space.LimitReports(), v.space.LimitsKnown()}
	stored := false
	var sent []byte
	var sentAt time.Time
	for pause := syncEvery; backoff.Sleep(ctx, pause); {
		next := r.newReport()
		pause = ReportEvery * time.Duration(1+len(next.Limits)/namesPerReport)
		text, _ := json.Marshal(next) // strings and numbers can always be encoded
		if stored && bytes.Equal(text, sent) && time.Since(sentAt) < repeatAfter {
			continue
		}
		sent, sentAt = text, time.Now()
		args := append([]any{v.id, text, (pause + reportGrace).Milliseconds()}, next.known()...)
		request, cancel := context.WithTimeout(context.Background(), opTimeout)
		stored = storeReport.Run(request, v.client, keys, args...).Err() == nil
		cancel()
	}
	if stored {
		request, cancel := context.WithTimeout(context.Background(), opTimeout)
		defer cancel()
		v.client.Del(request, keys[0])
	}
}

func (r *Reporter) newReport() Report {
	usages, skew := r.view.usages()
	r.mu.Lock()
	defer r.mu.Unlock()
	limits, now := make(map[string]Usage, len(usages)), time.Now()
	for id, u := range usages {
		if t := r.tallies[id]; t != nil {
			t.forgetReturnedWaiters(now)
			t.addTo(&u, now, skew)
		}
		if id.Kind != Lock || u.Waiters > 0 {
			limits[id.String()] = u
		}
	}
	return Report{Process: r.process, Limits: limits}
}

func (t *tally) forgetReturnedWaiters(now time.Time) {
	for activity, w := range t.waiters {
		if !w.until.IsZero() && w.until.Before(now) {
			delete(t.waiters, activity)
		}
	}
}

// addTo fills in the counts of a usage. skew is Redis' clock minus this machine's.
func (t *tally) addTo(u *Usage, now time.Time, skew time.Duration) {
	u.Waiters, u.Starts, u.Identities = len(t.waiters), t.starts.recent(MillisOf(now.Add(skew))), t.identities
	for _, w := range t.waiters {
		if since := MillisOf(w.since.Add(skew)); u.Oldest == 0 || since < u.Oldest {
			u.Oldest = since
		}
	}
}
