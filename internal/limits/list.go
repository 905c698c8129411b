package limits

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// List returns the limits that a worker uses or that have an override, a pause or a backoff, and the locks that
// have waiters, by name and kind. It knows no holders: see WithHolders.
func (a *Admin) List(ctx context.Context) ([]Status, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	all, err := a.list(ctx)
	return all, wrap("list", err)
}

func (a *Admin) list(ctx context.Context) ([]Status, error) {
	reports, err := a.readReports(ctx)
	if err != nil {
		return nil, err
	}
	tables, err := a.readAll(ctx, []string{a.space.LimitOverrides(), a.space.LimitBackoffs()})
	if err != nil {
		return nil, err
	}
	now, err := a.readClock(ctx)
	if err != nil {
		return nil, err
	}

	l := listing{now: millisOf(now), byID: make(map[string]*Status)}
	for _, r := range reports {
		l.addReport(r)
	}
	l.addBackoffs(parseTable[millis](tables[1]).entries)
	l.addOverrides(parseTable[override](tables[0]).entries)

	var all []Status
	for status := range maps.Values(l.byID) {
		if err := a.addBudget(ctx, status, now); err != nil {
			return nil, err
		}
		status.setReason()
		all = append(all, *status)
	}
	sortByName(all)
	return all, nil
}

func (a *Admin) addBudget(ctx context.Context, s *Status, now time.Time) error {
	if s.Kind != Queue {
		return nil
	}
	stored, err := valueOf(a.client.Get(ctx, a.space.LimitBudget(s.Name)))
	if err != nil {
		return err
	}
	budget := parseMicros(stored)
	if budget.After(now) {
		s.DebtUntil = budget
	}
	s.TokensLeft = int(min(now.Sub(budget), Burst).Minutes() * float64(s.Effective.TokensPerMinute))
	return nil
}

// readClock returns the time of the server that has the keys.
func (a *Admin) readClock(ctx context.Context) (time.Time, error) {
	cluster, isCluster := a.client.(*redis.ClusterClient)
	if !isCluster {
		return a.client.Time(ctx).Result()
	}
	server, err := cluster.MasterForKey(ctx, a.space.LimitOverrides())
	if err != nil {
		return time.Time{}, err
	}
	return server.Time(ctx).Result()
}

// readReports returns the reports that have not expired, by the name of their process.
func (a *Admin) readReports(ctx context.Context) ([]report, error) {
	// The ACL rules of the manual allow this command, and not all of them allow ZRANGE.
	processes, err := a.client.ZRangeByScore(ctx, a.space.LimitReports(), &redis.ZRangeBy{Min: "-inf", Max: "+inf"}).Result()
	if err != nil {
		return nil, err
	}
	var names []string
	for _, process := range processes {
		names = append(names, a.space.LimitReport(process))
	}
	texts, err := a.readAll(ctx, names)
	if err != nil {
		return nil, err
	}

	var reports []report
	for _, text := range texts {
		var r report
		if json.Unmarshal([]byte(text), &r) == nil {
			reports = append(reports, r)
		}
	}
	slices.SortFunc(reports, func(a, b report) int { return cmp.Compare(a.Process, b.Process) })
	return reports, nil
}

// readAll returns the values of keys, as valueOf does.
func (a *Admin) readAll(ctx context.Context, keys []string) ([]string, error) {
	pipe := a.client.Pipeline()
	gets := make([]*redis.StringCmd, len(keys))
	for i, key := range keys {
		gets[i] = pipe.Get(ctx, key)
	}
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // each command has its own error

	values := make([]string, len(keys))
	for i, get := range gets {
		var err error
		if values[i], err = valueOf(get); err != nil {
			return nil, err
		}
	}
	return values, nil
}

// listing combines what Redis has about each name.
type listing struct {
	now  millis
	byID map[string]*Status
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
		s.Waiters += u.Waiters
		if u.Waiters > 0 {
			s.OldestWait = max(s.OldestWait, time.Duration(l.now-u.Oldest)*time.Millisecond)
		}
	}
}

func (l listing) addBackoffs(ends map[string]millis) {
	for id, end := range ends {
		if end > l.now {
			l.status(id).BackoffUntil = end.time()
		}
	}
}

// addOverrides needs the base values, so it follows addReport.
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

func (l listing) describe(s setting) *Override {
	if !s.appliesAt(l.now) {
		return nil
	}
	return &Override{Value: s.Value, By: s.By, At: s.At.time(), Until: s.Until.time()}
}
