package limitadmin

import (
	"encoding/json"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/limits"
)

// listing merges the reports, overrides and backoffs from Redis into one Status for each limit or lock.
type listing struct {
	now  limits.Millis
	byID map[string]*Status
}

func (l listing) addReports(reports []limits.Report) {
	all := make(map[string]limits.Starts) // by id
	for _, r := range reports {
		l.addReport(r)
		for id, u := range r.Limits {
			if all[id] == nil {
				all[id] = make(limits.Starts)
			}
			for step, n := range u.Starts {
				all[id][step] += n
			}
		}
	}
	for id, counted := range all {
		l.status(id).StartsPerMinute = counted.PerMinute(l.now)
	}
}

func (l listing) status(id string) *Status {
	if l.byID[id] == nil {
		l.byID[id] = &Status{ID: limits.ParseID(id)}
	}
	return l.byID[id]
}

func (l listing) addReport(r limits.Report) {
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
		var k limits.Known
		text, _ := member.Member.(string)
		expiry := limits.Millis(member.Score)
		if expiry <= l.now || json.Unmarshal([]byte(text), &k) != nil {
			continue
		}
		s := l.status(limits.ID{Kind: limits.Queue, Name: k.Queue}.String())
		seen := expiry.Time().Add(-k.Memory())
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

func (l listing) addBackoffs(ends map[string]limits.Millis) {
	for id, end := range ends {
		if end > l.now {
			l.status(id).BackoffUntil = min(end, l.now+limits.Millis(limits.MaxDelay.Milliseconds())).Time()
		}
	}
}

// addOverrides adds what operators have set. It needs the values in the workers' code, so call it
// after addReports and addKnown.
func (l listing) addOverrides(overrides map[string]limits.Settings) {
	for id, o := range overrides {
		if !inForce(o, l.now) {
			continue
		}
		s := l.status(id)
		s.Effective, _ = o.Apply(s.Base, l.now)
		s.Concurrency, s.TokensPerMinute, s.Pause = l.describe(o.Concurrency), l.describe(o.Tokens), l.describe(o.Pause)
	}
}

// addPeaks adds the highest recent concurrency to the limits that are already listed. Call it after
// addOverrides.
func (l listing) addPeaks(overrides map[string]limits.Settings) {
	for id, s := range l.byID {
		o := overrides[id]
		s.peakConcurrency = max(o.HighestBase, o.Peak.Current(l.now).Value)
	}
}

func (l listing) describe(s limits.Setting) *Override {
	if !s.AppliesAt(l.now) {
		return nil
	}
	s = s.Current(l.now)
	described := &Override{Value: s.Value, By: s.By, At: s.At.Time(), Until: s.Until.Time()}
	if s.Then != nil {
		described.Then = l.describe(*s.Then)
	}
	return described
}
