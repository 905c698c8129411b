package accounts

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// maxCountedRejections is the number of rejections after which those of a request no longer pause its account.
const maxCountedRejections = 3

// grant is the permission to send a request.
type grant struct {
	after state     // the account, just after the request was charged
	at    time.Time // on this machine's clock

	isReplacement bool // see replacements
	isProbe       bool // see probes; it was not charged
}

// correction is what one response says about its account.
type correction struct {
	answer
	grant    *grant        // nil if the request was charged to another account
	cost     cost          // the request's estimate
	earlier  int           // rejections of the request
	isDenial bool          // of its credential
	maxWait  time.Duration // nothing in it holds requests back for longer
	// isOfOtherLimit is for the account of requests whose limit is not known yet. It only learns that the service responds.
	isOfOtherLimit bool
	// hasSeveralPaths means that the process has got remaining counts for more than one path; see probes.
	hasSeveralPaths bool
	// isCatchUp means that there is no response; see state.catchUp.
	isCatchUp bool
}

// verdict is what a correction has found out about a rejection.
type verdict struct {
	isAccountWide bool // the rejection itself shows that it is not the request's own
	// reset is the time until an empty bucket is full, if that is one of several limits which no copy follows.
	reset      time.Duration
	isTooLarge bool // the request seems larger than a whole bucket
	// refill is the time until an empty limit on requests is full, if the account has a copy of it.
	refill time.Duration
}

// apply corrects the copy of an account.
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
		s.Pace.IsOpen = s.Pace.IsOpen || s.Pace.Pauses == 0 // any response ends the first start interval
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

// isObsolete reports whether a correction that has lost its swaps is no longer worth writing, since other processes
// have written newer responses. That also bounds the memory of a process that is far from Redis.
func (c correction) isObsolete() bool {
	const (
		maxSuccessAge = 100 * time.Millisecond // a later write could close the next window of a second
		maxFailureAge = 5 * time.Second        // a request counts as accepted until its failure is written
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

// granted returns the state after the request's grant, or the current one if that grant was not from this state.
func (c correction) granted(s *state) state {
	if c.grant == nil || c.grant.after.Clock > s.Clock+1 { // the second: an operator has deleted the state meanwhile
		return s.clone()
	}
	return c.grant.after
}

func (c correction) correctBuckets(s, granted *state) (v verdict) {
	if c.isFreshSuccess() { // errors often come from a proxy, which has no reported limits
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
			isUncharged: c.grant == nil, cost: c.cost, granted: granted.Buckets[l.Name], takenSince: s.Taken.since(granted.Taken),
			sentAt: sentAt, arrivedAt: arrivedAt, now: s.Clock,
		}
		b, explainsRejection := o.correct(b)
		b.IsUnitless, b.HasOnlyRemaining, b.Unreported = !l.NamesUnit, l.HasOnlyRemaining(), 0
		s.setBucket(l.Name, b)
		o.Unit = b.Unit
		if explainsRejection && o.Unit == requests && o.hasReset() && c.code == "" {
			v.refill = max(v.refill, durationOf(l.Reset.Seconds), time.Second) // resets are rounded
		}
		v.isAccountWide, v.isTooLarge = v.isAccountWide || explainsRejection, v.isTooLarge || o.isTooLarge()
	}
	return v
}

// noteMixedLimits notices an API whose paths have different limits under the same headers, or where only some paths
// have one. One copy would stop the wrong requests, so the account follows none for a while.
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

// showsOtherLimit reports whether a probe has found a remaining count that cannot be that of an empty bucket. A token
// bucket refills, so a slightly higher count proves nothing. Nor do requests to a single path.
func (c correction) showsOtherLimit(name string, b bucket) bool {
	if !c.isOfProbe() || !c.hasSeveralPaths || !c.isFreshSuccess() || !b.mayBeOfOnePath() {
		return false
	}
	return slices.ContainsFunc(c.reported, func(l limitheader.ReportedLimit) bool { return l.Name == name && l.Remaining > max(b.Seen, b.Peak*3/4) })
}

// mayBeOfOtherPath reports whether a probe has found room, although the bucket should be empty until its reset or the
// end of a pause. Such a count must not refill the bucket: the probe's path stays open only while the bucket is empty.
func (c correction) mayBeOfOtherPath(l limitheader.ReportedLimit, b bucket, s *state) bool {
	shouldBeEmpty := s.Pause > 0 || (b.IsClosed && b.ResetAt > s.Clock)
	return c.isOfProbe() && c.isFreshSuccess() && b.HasOnlyRemaining && l.Remaining > b.Seen && shouldBeEmpty
}

func (c correction) isOfProbe() bool { return c.grant != nil && c.grant.isProbe }

func (c correction) reports(name string) bool {
	return slices.ContainsFunc(c.reported, func(l limitheader.ReportedLimit) bool { return l.Name == name })
}

// reject pauses the account if there is evidence. Requests that were in flight when a pause began start no other.
func (c correction) reject(s *state, sent pace.Request, v verdict, isSincePause bool) {
	if s.StalledAt == 0 {
		s.StalledAt = s.Clock
	}
	if c.code != "" {
		s.Code = c.code
	}
	isExplained := v.isAccountWide || v.isTooLarge || c.forbidsRetry || c.mayBeOfParallelLimit() || c.grant == nil
	if sent.Number > s.Pace.Last { // otherwise the round has counted later requests already
		s.Pace.Advance(sent.Previous(), s.latest())
	}
	switch {
	case isExplained:
	case !c.isOfProvider():
		s.Pace.CountRejection(sent)
	case s.Pace.PausesInARow > 0: // it has usually passed the account's limit, but in an outage that shows no rate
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
		pause = c.retryAfter - time.Since(c.arrived) // the write may have been delayed
	}
	s.Pause = max(s.Pause, min(pause, c.maxWait).Seconds())
	s.Status = c.status
	if isSincePause {
		staysOpen := s.Pace.IsOpen && s.Pace.PausesInARow == 0 && v.refill > 0 // the copy knows how many requests may follow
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
