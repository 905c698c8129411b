package limitadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
)

const (
	// adminTimeout bounds each change of an Admin, and each round trip of List.
	adminTimeout = 10 * time.Second
	// keysPerTrip is the number of values that List reads in one pipeline. A report of 1,000 names has about 100 KB.
	keysPerTrip = 50
)

// ErrInvalid is wrapped by errors about arguments.
var ErrInvalid = errors.New("invalid argument")

// Admin lists and changes limits for operators. List needs only TIME, GET and ZRANGEBYSCORE. A change also needs WATCH,
// UNWATCH, MULTI, EXEC, SET and DEL, so Redis denies it to a user that may only read. Errors wrap ErrInvalid, or come
// from package rediserr. It is safe for concurrent use.
type Admin struct {
	client redis.UniversalClient
	space  keys.Space
}

// NewAdmin returns an Admin. It does no I/O.
func NewAdmin(client redis.UniversalClient, space keys.Space) *Admin {
	return &Admin{client: client, space: space}
}

// Change says who changes a limit, and for how long.
type Change struct {
	By  string        // the operator's name, which List shows; up to 1024 bytes
	For time.Duration // how long the change applies; 0 means until Reset
}

func (c Change) check() error {
	if c.For < 0 {
		return fmt.Errorf("%w: the duration is %s; use a positive one, or none", ErrInvalid, c.For)
	}
	if err := keys.Check("the operator's name", c.By); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil
}

func (c Change) setting(value int, now limits.Millis) limits.Setting {
	s := limits.Setting{Value: value, By: c.By, At: now}
	if c.For > 0 {
		s.Until = now + limits.Millis(c.For.Milliseconds())
	}
	return s
}

// Set overrides a limit with the nonzero fields of to. For a zero field, any earlier override stays in place, and so
// does a pause. When a temporary override expires, the earlier override applies again unless it has expired too. Set
// also works for a limit that no worker uses yet.
func (a *Admin) Set(ctx context.Context, id limits.ID, to limits.Values, c Change) error {
	if err := errors.Join(checkID(id), checkOverride(id, to), c.check()); err != nil {
		return fmt.Errorf("limits: set: %w", err)
	}
	reports, err := a.readReports(ctx, []limits.ID{id})
	if err != nil {
		return wrap("set", err)
	}
	highestBase := 0
	for _, r := range reports {
		highestBase = max(highestBase, r.Limits[id.String()].Base.Concurrency)
	}

	return a.update(ctx, "set", id, func(o *limits.Settings, now limits.Millis) {
		if to.Concurrency > 0 {
			setConcurrency(o, c.setting(to.Concurrency, now), highestBase)
		}
		if to.TokensPerMinute > 0 {
			o.Tokens = over(c.setting(to.TokensPerMinute, now), o.Tokens)
		}
	})
}

// Pause keeps activities from starting under a limit. It never shortens an earlier pause.
func (a *Admin) Pause(ctx context.Context, id limits.ID, c Change) error {
	if err := errors.Join(checkID(id), c.check()); err != nil {
		return fmt.Errorf("limits: pause: %w", err)
	}
	return a.update(ctx, "pause", id, func(o *limits.Settings, now limits.Millis) { pause(o, c.setting(0, now)) })
}

// Resume ends the pause of a limit, and reports whether it had one. Its overrides stay.
func (a *Admin) Resume(ctx context.Context, id limits.ID) (had bool, err error) {
	if err := checkID(id); err != nil {
		return false, fmt.Errorf("limits: resume: %w", err)
	}
	err = a.update(ctx, "resume", id, func(o *limits.Settings, now limits.Millis) {
		had = o.Pause.AppliesAt(now)
		o.Pause = limits.Setting{}
	})
	return had && err == nil, err
}

// Clear ends the backoff of a limit and the debt of its budget, and reports whether it had either.
func (a *Admin) Clear(ctx context.Context, id limits.ID) (had bool, err error) {
	if err := checkID(id); err != nil {
		return false, fmt.Errorf("limits: clear: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	key, budgetKey := a.space.LimitBackoffs(), a.space.LimitBudget(id.Name)
	var paidAt string
	if id.Kind == limits.Queue {
		if paidAt, err = valueOf(a.client.Get(ctx, budgetKey)); err != nil {
			return false, wrap("clear", err)
		}
	}

	err = a.transact(ctx, key, func(pipe redis.Pipeliner, stored string, now limits.Millis) {
		backoffs := limits.ParseTable[limits.Millis](stored)
		inDebt := limits.ParseMicros(paidAt).After(now.Time())
		had = inDebt || backoffs.Entries[id.String()] > now
		delete(backoffs.Entries, id.String())
		pipe.Set(ctx, key, backoffs.Text(), limits.MaxDelay)
		if inDebt {
			pipe.Del(ctx, budgetKey, a.space.LimitRate(id.Name))
		}
	})
	return had && err == nil, wrap("clear", err)
}

// Reset removes the overrides and the pause of a limit, and reports whether it had any. A backoff and the debt of
// the budget stay.
func (a *Admin) Reset(ctx context.Context, id limits.ID) (had bool, err error) {
	if err := checkID(id); err != nil {
		return false, fmt.Errorf("limits: reset: %w", err)
	}
	err = a.update(ctx, "reset", id, func(o *limits.Settings, now limits.Millis) {
		had = inForce(*o, now)
		reset(o, now)
	})
	return had && err == nil, err
}

func checkID(id limits.ID) error {
	if id.Kind != limits.Queue && id.Kind != limits.Named {
		return fmt.Errorf("%w: a %q is no limit; use the kind %q or %q", ErrInvalid, id.Kind, limits.Queue, limits.Named)
	}
	if err := keys.Check("the limit's name", id.Name); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil
}

func checkOverride(id limits.ID, to limits.Values) error {
	switch {
	case to == limits.Values{}:
		return fmt.Errorf("%w: give a concurrency or tokens per minute of at least 1; to let nothing start, pause the limit", ErrInvalid)
	case to.Concurrency < 0 || to.Concurrency > limits.MaxConcurrency:
		return fmt.Errorf("%w: the concurrency is %d; use 1 to %d", ErrInvalid, to.Concurrency, limits.MaxConcurrency)
	case to.TokensPerMinute < 0:
		return fmt.Errorf("%w: tokens per minute are %d; use at least 1", ErrInvalid, to.TokensPerMinute)
	case to.TokensPerMinute > 0 && id.Kind != limits.Queue:
		return fmt.Errorf("%w: only the limit of a task queue has a token budget; set the concurrency instead", ErrInvalid)
	}
	return nil
}

// update changes the override of one limit in a transaction, and drops the expired overrides of all limits.
func (a *Admin) update(ctx context.Context, op string, id limits.ID, change func(o *limits.Settings, now limits.Millis)) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	key := a.space.LimitOverrides()
	return wrap(op, a.transact(ctx, key, func(pipe redis.Pipeliner, stored string, now limits.Millis) {
		all := limits.ParseTable[limits.Settings](stored)
		changed := all.Entries[id.String()]
		change(&changed, now)
		all.Entries[id.String()] = changed
		for name, o := range all.Entries {
			dropEnded(&o, now)
			all.Entries[name] = o
			if !inForce(o, now) && !o.Peak.AppliesAt(now) {
				delete(all.Entries, name)
			}
		}
		pipe.Set(ctx, key, all.Text(), 0)
	}))
}

// transact reads a key, and runs the commands that write adds. It starts over if the key has changed meanwhile.
func (a *Admin) transact(ctx context.Context, key string, write func(pipe redis.Pipeliner, stored string, now limits.Millis)) error {
	// If Redis' clock was set back, correct the stored times first, so that they match the times written below.
	if err := limits.CorrectClock(ctx, a.client, a.space); err != nil {
		return err
	}

	transaction := func(tx *redis.Tx) error {
		clock, err := tx.Time(ctx).Result()
		if err != nil {
			return err
		}
		stored, err := valueOf(tx.Get(ctx, key))
		if err != nil {
			return err
		}
		cmds, err := tx.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
			write(pipe, stored, limits.MillisOf(clock))
			return nil
		})
		return rediserr.PipelineError(err, cmds)
	}
	for {
		err := a.client.Watch(ctx, transaction, key)
		if !errors.Is(err, redis.TxFailedErr) {
			return err
		}
		// A concurrent change came first, so retry. If ctx is done, the next Watch fails and ends the loop.
		backoff.Sleep(ctx, rand.N(10*time.Millisecond))
	}
}

// valueOf returns the reply to a GET, or "" for a key that is missing or has another type, as clock.lua does.
func valueOf(get *redis.StringCmd) (string, error) {
	value, err := get.Result()
	if errors.Is(err, redis.Nil) || rediserr.IsWrongType(err) {
		return "", nil
	}
	return value, err
}

// List returns the limits that a worker uses or that have an override, a pause or a backoff. It also returns the queue
// limits that were used in the last day, and the locks that have waiters. The result is sorted by name and kind, and
// lacks the holders, which Lister adds. If ids are given, List returns only the entries with those ids.
func (a *Admin) List(ctx context.Context, only ...limits.ID) ([]Status, error) {
	all, err := a.list(ctx, only)
	return all, wrap("list", err)
}

func (a *Admin) list(ctx context.Context, only []limits.ID) ([]Status, error) {
	reports, err := a.readReports(ctx, only)
	if err != nil {
		return nil, err
	}
	tables, err := a.readAll(ctx, []string{a.space.LimitOverrides(), a.space.LimitBackoffs()})
	if err != nil {
		return nil, err
	}
	known, err := a.readMembers(ctx, a.space.LimitsKnown())
	if err != nil {
		return nil, err
	}
	now, err := a.readClock(ctx)
	if err != nil {
		return nil, err
	}

	l := listing{now: limits.MillisOf(now), byID: make(map[string]*Status)}
	l.addReports(reports)
	l.addKnown(known)
	l.addBackoffs(limits.ParseTable[limits.Millis](tables[1]).Entries)
	overrides := limits.ParseTable[limits.Settings](tables[0]).Entries
	l.addOverrides(overrides)
	l.addPeaks(overrides)
	if err := a.addBudgets(ctx, l, now); err != nil {
		return nil, err
	}

	var all []Status
	for status := range maps.Values(l.byID) {
		if len(only) > 0 && !slices.Contains(only, status.ID) {
			continue
		}
		status.setReason()
		all = append(all, *status)
	}
	sortByName(all)
	return all, nil
}

// addBudgets reads the token budgets of the listed task queues.
func (a *Admin) addBudgets(ctx context.Context, l listing, now time.Time) error {
	var queues []*Status
	var names []string
	for _, s := range l.byID {
		if s.Kind == limits.Queue && s.Effective.TokensPerMinute > 0 {
			queues = append(queues, s)
			names = append(names, a.space.LimitBudget(s.Name), a.space.LimitRate(s.Name))
		}
	}
	stored, err := a.readAll(ctx, names)
	if err != nil {
		return err
	}
	for i, s := range queues {
		s.setBudget(stored[2*i], stored[2*i+1], now)
	}
	return nil
}

// readMembers returns the members of a sorted set, by score.
func (a *Admin) readMembers(ctx context.Context, key string) ([]redis.Z, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	// The ACL rules of the manual allow this command, and not all of them allow ZRANGE.
	return a.client.ZRangeByScoreWithScores(ctx, key, &redis.ZRangeBy{Min: "-inf", Max: "+inf"}).Result()
}

// readClock returns the time of the server that has the keys.
func (a *Admin) readClock(ctx context.Context) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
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

// readReports returns the reports that have not expired, sorted by process name. If only is not empty, it decodes only
// those limits of each report.
func (a *Admin) readReports(ctx context.Context, only []limits.ID) ([]limits.Report, error) {
	processes, err := a.readMembers(ctx, a.space.LimitReports())
	if err != nil {
		return nil, err
	}
	var names []string
	for _, process := range processes {
		names = append(names, a.space.LimitReport(fmt.Sprint(process.Member)))
	}
	texts, err := a.readAll(ctx, names)
	if err != nil {
		return nil, err
	}

	var reports []limits.Report
	for _, text := range texts {
		if r, ok := parseReport(text, only); ok {
			reports = append(reports, r)
		}
	}
	slices.SortFunc(reports, func(a, b limits.Report) int { return cmp.Compare(a.Process, b.Process) })
	return reports, nil
}

// readAll returns the values of keys, which it reads in pipelines. A key that is missing or has another type gives "".
func (a *Admin) readAll(ctx context.Context, keys []string) ([]string, error) {
	var values []string
	for part := range slices.Chunk(keys, keysPerTrip) {
		var gets []*redis.StringCmd
		trip, cancel := context.WithTimeout(ctx, adminTimeout)
		err := batch.Send(trip, a.client.Pipelined, func(pipe redis.Pipeliner) {
			for _, key := range part {
				gets = append(gets, pipe.Get(trip, key))
			}
		})
		cancel()
		if err != nil {
			return nil, err
		}
		for _, get := range gets {
			values = append(values, get.Val())
		}
	}
	return values, nil
}

// wrap classifies an error of Redis. A timeout counts as an outage.
func wrap(op string, err error) error {
	return rediserr.Wrap(context.Background(), "limits: "+op, "limits", err)
}
