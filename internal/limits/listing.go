package limits

import (
	"encoding/json"
	"time"

	"github.com/redis/go-redis/v9"
)

// listing merges the reports, overrides and backoffs from Redis into one Status for each limit or lock.
type listing struct {
	now  millis
	byID map[string]*Status
}

func (l listing) addReports(reports []report) {
	all := make(map[string]starts) // by id
	for _, r := range reports {
		l.addReport(r)
		for id, u := range r.Limits {
			if all[id] == nil {
				all[id] = make(starts)
			}
			for step, n := range u.Starts {
				all[id][step] += n
			}
		}
	}
	for id, counted := range all {
		l.status(id).StartsPerMinute = counted.perMinute(l.now)
	}
}

func (l listing) status(id string) *Status {
	if l.byID[id] == nil {
		l.byID[id] = &Status{ID: parseID(id)}
	}
	return l.byID[id]
}

func (l listing) addReport(r report) {
	for id, u := range r.Limits {
		s := l.status(id)
		s.Workers = append(s.Workers, Worker{Process: r.Process, Base: u.Base, Uses: u.Uses})
		s.Base.Concurrency = max(s.Base.Concurrency, u.Base.Concurrency)
		s.Base.TokensPerMinute = max(s.Base.TokensPerMinute, u.Base.TokensPerMinute)
		s.Effective = s.Base
		s.hasAnonymousWorker = s.hasAnonymousWorker || len(u.Identities) == 0
		s.Waiters += u.Waiters
		if u.Waiters > 0 {
			s.OldestWait = max(s.OldestWait, time.Duration(l.now-u.Oldest)*time.Millisecond)
		}
	}
}

// addKnown adds the queue limits and pollers that Redis remembers beyond the workers' reports. Call
// it after addReports. members are sorted by their expiry.
func (l listing) addKnown(members []redis.Z) {
	for _, member := range members {
		var k known
		text, _ := member.Member.(string)
		expiry := millis(member.Score)
		if expiry <= l.now || json.Unmarshal([]byte(text), &k) != nil {
			continue
		}
		s := l.status(ID{Kind: Queue, Name: k.Queue}.String())
		seen := expiry.time().Add(-k.memory())
		switch {
		case k.Identity != "":
			if s.pollersSeen == nil {
				s.pollersSeen = make(map[string]time.Time)
			}
			s.pollersSeen[k.Identity] = seen
		case len(s.Workers) == 0:
			s.LastSeen, s.Base, s.Effective = seen, k.Base, k.Base
		}
	}
}

func (l listing) addBackoffs(ends map[string]millis) {
	for id, end := range ends {
		if end > l.now {
			l.status(id).BackoffUntil = min(end, l.now+millis(MaxDelay.Milliseconds())).time()
		}
	}
}

// addOverrides adds what operators have set. It needs the values in the workers' code, so call it
// after addReports and addKnown.
func (l listing) addOverrides(overrides map[string]override) {
	for id, o := range overrides {
		if !o.inForce(l.now) {
			continue
		}
		s := l.status(id)
		s.Effective, _ = o.apply(s.Base, l.now)
		s.Concurrency, s.TokensPerMinute, s.Pause = l.describe(o.Concurrency), l.describe(o.Tokens), l.describe(o.Pause)
	}
}

// addPeaks adds the highest recent concurrency to the limits that are already listed. Call it after
// addOverrides.
func (l listing) addPeaks(overrides map[string]override) {
	for id, s := range l.byID {
		o := overrides[id]
		s.peakConcurrency = max(o.HighestBase, o.Peak.at(l.now).Value)
	}
}

func (l listing) describe(s setting) *Override {
	if !s.appliesAt(l.now) {
		return nil
	}
	s = s.at(l.now)
	described := &Override{Value: s.Value, By: s.By, At: s.At.time(), Until: s.Until.time()}
	if s.Then != nil {
		described.Then = l.describe(*s.Then)
	}
	return described
}
