package view

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
)

// Limit is a limit as screens show it. Its Waiters and OldestWait include the Backlog.
type Limit struct {
	limitadmin.Status
	// Backlog describes the activities that wait in the limit's task queue. It is nil if Temporal was not queried, or
	// did not respond.
	Backlog *limitadmin.Backlog
	// Unlimited has the identities of the task queue's pollers that do not have the limit.
	Unlimited []string
}

func (l *Limit) addBacklog(backlog limitadmin.Backlog) {
	l.Backlog = &backlog
	l.Waiters += backlog.Count
	l.OldestWait = max(l.OldestWait, backlog.Age)
	l.Unlimited = limitadmin.PollersWithoutLimit(l.Status, backlog.LastPolls)
	// Prefer the workers' own count of starts, because Temporal's rate also counts the tasks that then wait in a worker,
	// or are requeued.
	allCountStarts := len(l.Workers) > 0 && len(l.Unlimited) == 0
	if !allCountStarts && !l.IsStopped(time.Now()) {
		// Use Temporal's rate of starts. It lags, but does not depend on the workers' reports.
		l.StartsPerMinute = cmp.Or(l.StartsPerMinute, backlog.StartsPerMinute)
	}
}

// LacksBacklog reports whether more activities may wait in Temporal than Waiters counts.
func (l *Limit) LacksBacklog() bool { return l.Kind == limits.Queue && l.Backlog == nil }

// WithQueued returns a copy of a queue limit with more waiters: the tasks that, according to events, are in its task
// queue. If Temporal has reported the backlog, those tasks are already counted, and WithQueued returns l.
func (l *Limit) WithQueued(tasks int, oldest time.Duration) *Limit {
	if !l.LacksBacklog() {
		return l
	}
	known := *l
	known.Waiters += tasks
	known.OldestWait = max(l.OldestWait, oldest)
	return &known
}

// IsUnused reports whether nobody uses the limit or waits for it, as when an operator has paused a misspelled name.
func (l *Limit) IsUnused() bool {
	return l.Account == nil && len(l.Workers)+len(l.Holders)+len(l.Unlimited)+l.Waiters == 0
}

// Buckets returns the rate limits of an account. For a queue limit, it returns the token budget as a single bucket.
func (l *Limit) Buckets() []limitadmin.Bucket {
	if l.Account != nil {
		return l.Account.Buckets
	}
	perMinute := float64(l.Effective.TokensPerMinute)
	if perMinute == 0 {
		return nil
	}
	return []limitadmin.Bucket{{Name: "tokens", Left: int64(l.TokensLeft), Size: int64(perMinute * limits.Burst.Minutes()), PerMinute: perMinute}}
}

// Cause is why activities wait for a limit. Its values appear in JSON, and limits.js has the text that the web UI shows
// for each.
type Cause string

// The causes. The zero value means that the limit holds nothing back.
const (
	NoWorkers Cause = "no_workers" // all workers of the task queue have gone
	Paused          = Cause(limits.Paused)
	Backoff         = Cause(limits.Backoff)
	Budget          = Cause(limits.Budget)
	Provider  Cause = "provider" // an account has no room for the next request
	Full      Cause = "full"
	Queued    Cause = "queued" // activities wait although permits are free
)

const (
	// idlePermitAge is the age below which the permit of a task queue may belong to an idle worker's poll.
	idlePermitAge = 2 * time.Second
	// longQueue is how long activities have to wait before screens report a limit that has free permits. Such waits
	// happen because short activities leave permits free for moments, or because the workers lack slots.
	longQueue = 10 * time.Second
	// longDebt is how long a token debt has to last before screens show its end. Shorter debts are routine for a budget
	// that is fully used.
	longDebt = 10 * time.Second
)

// Cause returns why activities wait for the limit or, if none waits, why a new activity would have to.
func (l *Limit) Cause() Cause {
	isYoung := func(h limitadmin.Holder) bool { return h.Age < idlePermitAge }
	mayBeIdle := l.Kind == limits.Queue && l.Waiters == 0 && slices.ContainsFunc(l.Holders, isYoung)
	betweenDebts := l.TokensLeft < l.Effective.TokensPerMinute/60 && l.Effective.TokensPerMinute > 0
	switch {
	case !l.LastSeen.IsZero() && len(l.Unlimited) == 0:
		return NoWorkers
	case l.Reason != limits.Open:
		return Cause(l.Reason)
	case l.Account != nil && (l.Waiters > 0 || l.Account.Cause != ""):
		return Provider
	case len(l.Holders) >= max(l.Effective.Concurrency, 1) && !mayBeIdle:
		return Full
	case l.Waiters > 0 && betweenDebts:
		return Budget
	// Three quarters count as full, because some permits are always on their way to the next holder.
	case l.Waiters > 0 && 4*len(l.Holders) >= 3*max(l.Effective.Concurrency, 1):
		return Full
	case l.Waiters > 0 && l.OldestWait >= longQueue:
		return Queued
	}
	return ""
}

// IsStopped reports whether no activity will start under the limit for a while. It is false for a limit that is only busy.
func (l *Limit) IsStopped(now time.Time) bool {
	switch l.Cause() {
	case NoWorkers, Paused, Backoff:
		return true
	case Budget:
		return l.NotBefore.Sub(now) >= longDebt
	}
	return false
}

// Drain is an estimate of when no activity will wait for a limit any more. The zero value is unknown.
type Drain struct {
	In time.Duration
	// Grows means that activities arrive as fast as they start, or faster. In then covers only those that wait now.
	Grows bool
}

// Drain returns the estimate at the present rates. There is none while the limit is stopped, or its backlog is unknown.
func (l *Limit) Drain(now time.Time) (d Drain) {
	if l.Account != nil && l.Waiters > 0 {
		return Drain{In: max(l.Account.DrainsAt.Sub(now), time.Second)}
	}
	if l.Waiters == 0 || l.StartsPerMinute == 0 || l.LacksBacklog() || l.IsStopped(now) {
		return Drain{}
	}
	rate := l.StartsPerMinute
	if l.Backlog != nil {
		requeues := max(l.Backlog.StartsPerMinute-rate, 0) // Temporal counts each requeue as a start and as an arrival
		arrivals := max(l.Backlog.ArrivalsPerMinute-requeues, 0)
		d.Grows = arrivals >= rate
		if !d.Grows {
			rate -= arrivals
		}
	}
	const longest = 1000 * 24 * 60 // 1000 days in minutes; the cap keeps the Duration from overflowing
	d.In = time.Duration(min(float64(l.Waiters)/rate, longest) * float64(time.Minute))
	return d
}

// String returns "about 3m", "over 3m" for a backlog that grows, or "".
func (d Drain) String() string {
	switch {
	case d.In == 0:
		return ""
	case d.Grows:
		return "over " + Roughly(d.In)
	}
	return "about " + Roughly(d.In)
}

// Why describes why tasks wait for the limit and for how much longer, such as "5 of 5 in use, drains in about 3m". Its
// times are rough, so that the text seldom changes.
func (l *Limit) Why(now time.Time) string {
	why := fmt.Sprintf("%d of %d in use", len(l.Holders), l.Effective.Concurrency)
	switch l.Cause() {
	case Paused:
		why = "paused by " + l.Pause.By
	case Backoff:
		why = "backing off"
	case Budget:
		why = "out of tokens"
	}
	if l.IsStopped(now) && !l.NotBefore.IsZero() {
		return why + ", resumes in " + Roughly(l.NotBefore.Sub(now))
	}
	if drain := l.Drain(now); drain.In > 0 {
		return why + ", drains in " + drain.String()
	}
	return why
}

// Warnings returns a sentence each if the workers of a task queue disagree about its limit, and if some poll without
// the limit. The sentences contain names that the workers have supplied.
func (l *Limit) Warnings() (warnings []string) {
	processes := make(map[limits.Values][]string)
	for _, w := range l.Workers {
		if l.Kind == limits.Queue && w.Base.Concurrency > 0 {
			processes[w.Base] = append(processes[w.Base], w.Process)
		}
	}
	if len(processes) > 1 {
		var versions []string
		for _, base := range slices.SortedFunc(maps.Keys(processes), compareValues) {
			versions = append(versions, describeValues(base)+" on "+firstFew(processes[base]))
		}
		warnings = append(warnings, "Workers disagree about the limit: "+strings.Join(versions, "; ")+". Each obeys its own.")
	}
	if len(l.Unlimited) > 0 {
		warnings = append(warnings, "Polled without the limit by "+firstFew(l.Unlimited)+
			". Give every worker of the task queue the same QueueLimits, and the same Redis, database and key prefix.")
	}
	return warnings
}

func compareValues(a, b limits.Values) int {
	return cmp.Or(cmp.Compare(a.Concurrency, b.Concurrency), cmp.Compare(a.TokensPerMinute, b.TokensPerMinute))
}

func describeValues(v limits.Values) string {
	if v.TokensPerMinute == 0 {
		return Count(v.Concurrency, "permit")
	}
	return fmt.Sprintf("%s and %d tokens/min", Count(v.Concurrency, "permit"), v.TokensPerMinute)
}

func firstFew(names []string) string {
	const most = 3
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// Roughly rounds a duration: "15s", "4m", "1h20m" or "3d".
func Roughly(d time.Duration) string {
	const step, day = 5 * time.Second, 24 * time.Hour
	switch minutes := int(d.Round(time.Minute).Minutes()); {
	case d <= 90*time.Second:
		return fmt.Sprintf("%.0fs", max(d+step-1, step).Truncate(step).Seconds())
	case minutes < 60:
		return fmt.Sprintf("%dm", minutes)
	case d < 2*day:
		return strings.Replace(fmt.Sprintf("%dh%dm", minutes/60, minutes%60/10*10), "h0m", "h", 1)
	}
	return fmt.Sprintf("%dd", d.Round(day)/day)
}

// Rounded rounds a rate to two significant digits and at most one decimal, such as 0.4, 12 or 1300.
func Rounded(rate float64) float64 {
	twoDigits, _ := strconv.ParseFloat(strconv.FormatFloat(rate, 'g', 2, 64), 64)
	return math.Round(twoDigits*10) / 10
}
