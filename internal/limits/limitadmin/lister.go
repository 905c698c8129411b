package limitadmin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/locklist"
	"github.com/compozy/temporal-redis/internal/limits"
)

// Lister lists limits with their holders. The reports of workers name nearly all limits, whose permits can then be read
// directly. Only a scan finds the other permits: the ones held by sleeping workflows, or by programs that acquire
// permits themselves.
type Lister struct {
	// Reports is Admin.List.
	Reports func(ctx context.Context, only ...limits.ID) ([]Status, error)
	// Permits scans the lock masters, unless the locklist.Query of the context names the permits to read.
	Permits func(context.Context) ([]Permit, error)
	// Scanner runs the background scans for a Preview, and keeps their last result. It outlives the Lister.
	Scanner *Scanner
}

// The CLI and the web UI pass their requests to List in the context. Package locklist explains why.
type (
	onlyKey    struct{} // its value is the []ID of WithOnly
	previewKey struct{} // its value is the *Preview that calls List
)

// WithOnly returns a context with which Lister.List returns only these limits, if possible without a scan.
func WithOnly(ctx context.Context, ids ...limits.ID) context.Context {
	return context.WithValue(ctx, onlyKey{}, ids)
}

// List returns all limits after a scan, unless ctx comes from WithOnly or from a Preview.
func (l Lister) List(ctx context.Context) ([]Status, error) {
	only, _ := ctx.Value(onlyKey{}).([]limits.ID)
	reported, err := l.Reports(ctx, only...)
	if err != nil {
		return nil, err
	}
	if len(only) > 0 {
		return l.listOnly(ctx, reported, only)
	}
	if p, isPreview := ctx.Value(previewKey{}).(*Preview); isPreview {
		all, missing, err := l.preview(ctx, reported)
		p.missing.Store(missing)
		return all, err
	}
	return l.listAll(ctx, reported)
}

func (l Lister) listAll(ctx context.Context, reported []Status) ([]Status, error) {
	started := time.Now()
	permits, err := l.scan(ctx)
	if err == nil && time.Since(started) > limits.ReportEvery { // the reports are outdated by now
		reported, err = l.Reports(ctx)
	}
	if err != nil {
		return nil, err
	}
	return WithHolders(reported, permits), nil
}

// listOnly lists the limits with the given ids. It scans only if a direct read finds no use of the limits, or if a
// limit is too large for that read.
func (l Lister) listOnly(ctx context.Context, reported []Status, ids []limits.ID) ([]Status, error) {
	sizes := sizesOf(reported, nil)
	for _, id := range ids {
		sizes[id] = max(sizes[id], locklist.UsualPermits) // a workflow may have its permit from a time when the limit was higher
	}
	permits, skipped, err := l.read(ctx, ids, sizes)
	if err != nil {
		return nil, err
	}

	hasWorkers := slices.ContainsFunc(reported, func(s Status) bool { return len(s.Workers) > 0 })
	hasAccount := slices.ContainsFunc(ids, func(id limits.ID) bool { return id.Kind == limits.Account })
	isFound := len(permits) > 0 || hasWorkers || hasAccount
	isTooLarge := len(skipped) > 0 || slices.ContainsFunc(permits, func(p Permit) bool { return p.Concurrency > sizes[p.ID] })
	if isFound && !isTooLarge {
		return WithHolders(reported, permits), nil
	}
	all, err := l.listAll(ctx, reported)
	return slices.DeleteFunc(all, func(s Status) bool { return !slices.Contains(ids, s.ID) }), err
}

// preview returns the result of a new scan if that is quick. Otherwise it reads the limits that workers report or that
// the last scan has found, while the scan continues. If no recent scan has succeeded, the list may be incomplete, and
// preview returns the running or failed scan as missing.
func (l Lister) preview(ctx context.Context, reported []Status) (all []Status, missing *scan, _ error) {
	latest, isNew := l.Scanner.startIfDue(ctx, l.scan)
	if isNew && latest.succeedsWithin(ctx, locklist.QuickScan) {
		return WithHolders(reported, latest.permits), nil, nil
	}

	scanned, isCurrent := l.Scanner.lastResult()
	sizes := sizesOf(reported, scanned)
	for _, s := range reported {
		if !isCurrent && len(s.Workers) == 0 {
			sizes[s.ID] = max(sizes[s.ID], locklist.UsualPermits)
		}
	}
	permits, skipped, err := l.read(ctx, mostUrgentFirst(reported, sizes), sizes)
	if err != nil {
		return nil, nil, err
	}
	if !isCurrent {
		// Leave out the limits whose permits were not read, because they would look unused.
		reported = slices.DeleteFunc(reported, func(s Status) bool { return skipped[s.ID] })
		return WithHolders(reported, permits), latest, nil
	}
	for _, permit := range scanned {
		if skipped[permit.ID] {
			permits = append(permits, permit)
		}
	}
	return WithHolders(reported, permits), nil, nil
}

func (l Lister) scan(ctx context.Context) ([]Permit, error) {
	query := locklist.Query{SkipWaiters: true, Progress: locklist.QueryOf(ctx).Progress}
	return l.Permits(locklist.WithQuery(ctx, query))
}

// read reads the permits of limits directly. It skips a limit if its permits would make the read too large.
func (l Lister) read(ctx context.Context, ids []limits.ID, sizes map[limits.ID]int) (permits []Permit, skipped map[limits.ID]bool, err error) {
	names := make(locklist.Names)
	skipped = make(map[limits.ID]bool)
	for _, id := range ids {
		if id.Kind != limits.Queue && id.Kind != limits.Named {
			continue
		}
		last := locklist.Name{Resource: id.Name, Permit: sizes[id], TaskQueue: id.Kind == limits.Queue}
		if !names.AddPermitsUpTo(last) {
			skipped[id] = true
		}
	}
	permits, err = l.Permits(locklist.WithQuery(ctx, locklist.Query{Only: names, SkipWaiters: true}))
	return permits, skipped, err
}

// sizesOf returns for each limit the highest permit that may be held.
func sizesOf(reported []Status, scanned []Permit) map[limits.ID]int {
	sizes := make(map[limits.ID]int)
	for _, s := range reported {
		sizes[s.ID] = HighestPermit(s)
	}
	for _, p := range scanned {
		sizes[p.ID] = max(sizes[p.ID], p.Number, p.Concurrency)
	}
	return sizes
}

// mostUrgentFirst returns the keys of sizes: first the limits for which activities may be waiting, and then the smallest.
func mostUrgentFirst(reported []Status, sizes map[limits.ID]int) []limits.ID {
	urgency := make(map[limits.ID]int)
	for _, s := range reported {
		hasUnseenWaiters := s.Kind == limits.Queue && len(s.Workers) > 0 // a queue limit's waiters are in Temporal's backlog
		if s.Waiters > 0 || hasUnseenWaiters {
			urgency[s.ID] = 1
		}
	}
	return slices.SortedFunc(maps.Keys(sizes), func(a, b limits.ID) int {
		return cmp.Or(cmp.Compare(urgency[b], urgency[a]), cmp.Compare(sizes[a], sizes[b]), cmp.Compare(a.Name, b.Name))
	})
}
