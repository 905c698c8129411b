package accounts

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// maxCountedRejections is how many rejections of one request count toward pausing its account. Later rejections are not
// counted, because the request may be one that is always rejected.
const maxCountedRejections = 3

// grant is the permission to send a request.
type grant struct {
	after state     // after is the account's state just after the request's cost was subtracted.
	at    time.Time // at is the time of the grant on this machine's clock.

	// The request did not have to wait for the minimum time between requests, because another request had just
	// succeeded (replacements.go).
	isReplacement bool
	// The request is sent although a bucket is empty, to test whether the limit applies to its URL path. Its cost is
	// not subtracted (probes.go).
	isProbe bool
}

// correction is an update of an account's state after one response. It holds the response's status and rate limits, and
// facts about the request. It is applied to the state in this process's memory immediately, and to the state in Redis
// later.
type correction struct {
	answer
	// grant is the permission with which the request was sent. It is nil if another account gave the permission,
	// because the request was expected to use a different quota.
	grant    *grant
	cost     cost          // cost is the estimated cost of the request.
	earlier  int           // earlier is the number of times that the request was rejected before.
	isDenial bool          // The response has denied the request's credential, as a 401 does.
	maxWait  time.Duration // maxWait is the longest time for which this response may delay requests.
	// isOfOtherLimit means that the response names a quota, whose limits are tracked by a separate account. This
	// account handled the request only because the quota was unknown, so it records no limits, and only learns that the
	// service responds.
	isOfOtherLimit bool
	// hasSeveralPaths means that this process has seen responses with only a remaining count from more than one URL
	// path, so the paths may have separate limits (probes.go).
	hasSeveralPaths bool
	// isCatchUp means that there is no response. The correction only makes the changes that are due because time has
	// passed, such as refilling a window after its reset (state.catchUp).
	isCatchUp bool
}

// verdict holds what is known about the cause of a rejection, such as a used-up limit or a request that is too large.
// The transport uses it to decide whether and when to retry the request.
type verdict struct {
	// isAccountWide means that the response shows a used-up limit or a lack of credit, so that the account's other
	// requests would be rejected too.
	isAccountWide bool
	// reset is the time until a used-up limit resets. It is set only for limits that the account does not track,
	// because they differ between URL paths (see noteMixedLimits).
	reset      time.Duration
	isTooLarge bool // The request seems to cost more than a full bucket holds.
	// refill is the time until a used-up limit on the number of requests resets. It is set only for limits that the
	// account tracks in a bucket, and it caps the length of the account's pause.
	refill time.Duration
}

// apply updates the state s from the response's status and rate-limit headers. It corrects the buckets, and may pause
// the account or change its request rate.
func (c correction) apply(s *state) verdict {
	defer s.setInterval()
	if c.isCatchUp {
		s.catchUp()
		return verdict{}
	}
	granted := c.granted(s)
	v := c.correctBuckets(s, &granted)
	v.isAccountWide = v.isAccountWide || c.code != ""
	s.IsDenied = c.isDenial

	isSincePause := granted.Pace.Pauses == s.Pace.Pauses
	sent := pace.Request{Number: min(granted.Taken[requests], s.Taken[requests]), At: granted.Clock}
	switch {
	case c.isRejection:
		c.reject(s, sent, v, isSincePause)
	case c.isServerError():
		s.Pace.CountFailure(sent)
		s.Pace.Fail(sent, pace.Ignored)
		// A new account sends its requests 0.2 s apart until the first response arrives. Even a server error ends that
		// slow start, unless the account has ever been paused.
		s.Pace.IsOpen = s.Pace.IsOpen || s.Pace.Pauses == 0
	default:
		s.Pace.Accept(isSincePause)
		s.Pace.Advance(s.latest(), s.latest())
		if isSincePause {
			s.Code, s.StalledAt = "", 0
		}
	}
	if c.isOfOtherLimit {
		s.Pace.StartSlowly(sent)
	}
	return v
}

// isObsolete reports whether a correction has waited so long to be written to Redis that it should be dropped. Other
// processes will have written newer responses in the meantime. Dropping old corrections also bounds the memory of a
// process with a high latency to Redis.
func (c correction) isObsolete() bool {
	const (
		// Successes are dropped quickly. If a limit resets each second, an old remaining count would be applied to the
		// following window, and could wrongly mark that window as used up.
		maxSuccessAge = 100 * time.Millisecond
		// Failures are kept for longer, because the shared state counts a request as accepted until its failure is
		// written.
		maxFailureAge = 5 * time.Second
	)
	closesWindow := func(l limitheader.ReportedLimit) bool {
		return l.Remaining < 1 && l.Reset.Seconds > limitheader.ShortResetSeconds
	}
	maxAge := maxSuccessAge
	if c.isRejection || c.isServerError() || c.isOfProbe() || slices.ContainsFunc(c.reported, closesWindow) {
		maxAge = maxFailureAge + min(c.retryAfter, c.maxWait)
	}
	return time.Since(c.arrived) > maxAge
}

func (c correction) hasRetryAfterPassed() bool { return time.Since(c.arrived) >= c.retryAfter }

// granted returns the account's state just after the request was charged. If the request was not charged to the state
// s, granted returns a copy of s instead.
func (c correction) granted(s *state) state {
	if c.grant == nil || c.grant.after.Clock > s.Clock+1 {
		// A state's clock starts at 0. So if the clock of s is behind the clock in the grant, s is a new state: an
		// operator has deleted the state to which the request was charged.
		return s.clone()
	}
	return c.grant.after
}

func (c correction) correctBuckets(s, granted *state) (v verdict) {
	if c.isFreshSuccess() {
		// Drop the expired buckets that the response no longer reports. Only a success shows that a limit is gone,
		// because errors often come from a proxy, which reports no limits.
		maps.DeleteFunc(s.Buckets, func(name string, b bucket) bool { return b.TTLSeconds == 0 && !b.IsUnitless && !c.reports(name) })
	}
	c.noteMixedLimits(s)
	arrivedAt := max(s.Clock-time.Since(c.arrived).Seconds(), 0)
	sentAt := arrivedAt
	if c.grant != nil {
		sentAt -= c.arrived.Sub(c.grant.at).Seconds()
	}
	for _, l := range c.reported {
		if s.Clock < s.MixedUntil && !l.NamesUnit {
			if c.isRejection && l.Remaining < 1 {
				v.reset = max(v.reset, durationOf(l.Reset.Seconds))
			}
			continue
		}
		b, isKnown := s.Buckets[l.Name]
		if !isKnown && len(s.Buckets) >= maxBuckets {
			continue
		}
		if c.mayBeOfOtherPath(l, b, s) {
			continue
		}
		o := observation{
			ReportedLimit: l, status: c.status, isRejected: c.isRejection, retryAfter: c.retryAfter.Seconds(), maxWait: c.maxWait.Seconds(),
			isRetry: c.earlier > 0, isUncharged: c.grant == nil, cost: c.cost, granted: granted.Buckets[l.Name], takenSince: s.Taken.since(granted.Taken),
			sentAt: sentAt, arrivedAt: arrivedAt, now: s.Clock, pause: s.Pause,
		}
		b, explainsRejection := o.correct(b)
		b.IsUnitless, b.HasOnlyRemaining, b.Unreported = !l.NamesUnit, l.HasOnlyRemaining(), 0
		s.setBucket(l.Name, b)
		o.Unit = b.Unit
		if explainsRejection && o.Unit == requests && o.hasReset() && c.code == "" {
			// Wait for at least a second, because the reported reset may be rounded down.
			v.refill = max(v.refill, durationOf(l.Reset.Seconds), time.Second)
		}
		v.isAccountWide, v.isTooLarge = v.isAccountWide || explainsRejection, v.isTooLarge || o.isTooLarge()
	}
	return v
}

// noteMixedLimits detects an API whose limits differ between URL paths although the header names are the same, or that
// limits only some paths. One bucket for all paths would delay the wrong requests. So the account deletes the buckets
// whose headers name no unit, and ignores such headers for an hour.
func (c correction) noteMixedLimits(s *state) {
	const unreported, ignoredFor = 3, hour
	for name, b := range s.Buckets {
		if !b.IsUnitless || c.isOfOtherLimit {
			continue
		}
		if c.isFreshSuccess() && !c.reports(name) && !c.isUsedUp && !c.isOfProbe() {
			b.Unreported++
			s.Buckets[name] = b
		}
		hasOtherLimit := slices.ContainsFunc(c.reported, func(l limitheader.ReportedLimit) bool {
			return l.Name == name && l.Limit > 0 && l.Limit != b.Limit
		})
		if hasOtherLimit || b.Unreported >= unreported {
			s.MixedUntil = s.Clock + ignoredFor
		}
		if c.showsOtherLimit(name, b) {
			s.MixedUntil, s.Pause = s.Clock+ignoredFor, 0
		}
	}
	if s.Clock < s.MixedUntil {
		maps.DeleteFunc(s.Buckets, func(_ string, b bucket) bool { return b.IsUnitless })
	}
}

// showsOtherLimit reports whether the response proves that the request's URL path has a limit of its own. Only a probe
// can prove that: a request that was sent although the bucket b was empty. The response has to report far more
// remaining than b last had, because a shared limit may have refilled a little. The process must also have seen
// remaining counts for more than one path.
func (c correction) showsOtherLimit(name string, b bucket) bool {
	if !c.isOfProbe() || !c.hasSeveralPaths || !c.isFreshSuccess() || !b.mayBeOfOnePath() {
		return false
	}
	return slices.ContainsFunc(c.reported, func(l limitheader.ReportedLimit) bool { return l.Name == name && l.Remaining > max(b.Seen, b.Peak*3/4) })
}

// mayBeOfOtherPath reports whether the reported limit l may belong only to the request's URL path, and so must not
// refill the bucket b that all paths share. The sign is that the request was a probe, sent while b should still be
// empty, and its response reports a higher remaining count than b last had.
func (c correction) mayBeOfOtherPath(l limitheader.ReportedLimit, b bucket, s *state) bool {
	shouldBeEmpty := s.Pause > 0 || (b.IsClosed && b.ResetAt > s.Clock)
	return c.isOfProbe() && c.isFreshSuccess() && b.HasOnlyRemaining && l.Remaining > b.Seen && shouldBeEmpty
}

func (c correction) isOfProbe() bool { return c.grant != nil && c.grant.isProbe }

func (c correction) reports(name string) bool {
	return slices.ContainsFunc(c.reported, func(l limitheader.ReportedLimit) bool { return l.Name == name })
}

// reject records a rejection, and pauses the account if the evidence shows that other requests would be rejected too.
// isSincePause is false for a request that was already in flight when the last pause began. Its rejection starts no new
// pause.
func (c correction) reject(s *state, sent pace.Request, v verdict, isSincePause bool) {
	if s.StalledAt == 0 {
		s.StalledAt = s.Clock
	}
	if c.code != "" {
		s.Code = c.code
	}
	isExplained := v.isAccountWide || v.isTooLarge || c.forbidsRetry || c.mayBeOfParallelLimit() || c.grant == nil
	if sent.Number > s.Pace.Last {
		// Count the requests that were sent before this one as accepted. This is skipped if a request that was sent
		// after this one has already failed, because that failure has counted them.
		s.Pace.Advance(sent.Previous(), s.latest())
	}
	switch {
	case isExplained:
	case !c.isOfProvider():
		s.Pace.CountRejection(sent)
	case s.Pace.PausesInARow > 0:
		// Leave this request out when measuring the rate that the API allows. An "overloaded" response normally shows that
		// the request has passed the rate limit. But no request has succeeded since the account was paused, so the provider
		// is probably down, and the response says nothing about the limit.
		s.Pace.CountFailure(sent)
	}
	areAllRejected := s.Pace.Fail(sent, c.outcome(isExplained || !isSincePause))
	if v.isAccountWide || areAllRejected {
		c.pause(s, v, isSincePause)
	}
}

func (c correction) pause(s *state, v verdict, isSincePause bool) {
	var pause time.Duration
	if isSincePause {
		pause = min(s.Pace.NextPause(), cmp.Or(v.refill, never))
	}
	if c.retryAfter > 0 && c.retryAfter <= c.maxWait {
		// Retry-After counts from the response, and this correction may be written to Redis much later.
		pause = c.retryAfter - time.Since(c.arrived)
	}
	s.Pause = max(s.Pause, min(pause, c.maxWait).Seconds())
	s.Status = c.status
	if isSincePause {
		// After a pause, requests normally start 0.2 s apart until one is accepted. Skip that slow start if this is the
		// first pause in a row, and its cause is a used-up limit on requests. The limit's bucket already controls how
		// many requests may follow.
		staysOpen := s.Pace.IsOpen && s.Pace.PausesInARow == 0 && v.refill > 0
		s.Pace.BeginPause(s.latest(), s.Pause)
		s.Pace.IsOpen = staysOpen
	}
}

func (c correction) outcome(isIgnored bool) pace.Outcome {
	switch {
	case isIgnored, c.earlier >= maxCountedRejections:
		return pace.Ignored
	case c.earlier == 0 && c.retryAfter > time.Second:
		return pace.RejectedWithLongWait
	}
	return pace.Rejected
}
