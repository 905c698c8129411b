package locks

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/bridge/locklist"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/locking"
)

// lockFinder returns the locks and permits that a command needs.
type lockFinder func(context.Context, cli.Streams, lockSource) ([]locking.Held, error)

// lockSource gives a lockFinder access to the lock masters and to the workers' reports.
type lockSource struct {
	manager *locking.Manager
	reports func() []limitadmin.Status // returns the workers' reports, and blocks until they have been read
}

// read reads locks and permits without a scan.
func (l lockSource) read(ctx context.Context, names locklist.Names) ([]locking.Held, error) {
	return l.manager.List(locklist.WithQuery(ctx, locklist.Query{Only: names}))
}

// scanLocks finds all locks and permits.
func scanLocks(ctx context.Context, s cli.Streams, source lockSource) (held []locking.Held, err error) {
	ctx, watcher := cli.WatchScan(ctx)
	err = watcher.Await(ctx, s, "scanning Redis", func() error {
		held, err = source.manager.List(ctx)
		return err
	})
	return held, err
}

// scanLocksWithPreview finds all locks and permits, for output to a terminal. During a long scan, it shows the locks
// that activities wait for.
func scanLocksWithPreview(ctx context.Context, s cli.Streams, source lockSource) (held []locking.Held, err error) {
	ctx, watcher := cli.WatchScan(ctx)
	scanned := make(chan error, 1)
	go func() {
		var err error
		held, err = source.manager.List(ctx)
		scanned <- err
	}()

	// Show the preview only once the scan has made progress. Until then the scan is waiting for a slow master, and the
	// read for the preview would wait for that master too.
	for isLong := false; !isLong; {
		select {
		case err = <-scanned:
			return held, err
		case <-time.After(locklist.QuickScan):
			isLong = watcher.Progress.Scanned.Load() > 0
		}
	}
	showContended(ctx, s.Out, source)
	err = watcher.Await(ctx, s, "scanning Redis for all locks", func() error { return <-scanned })
	return held, err
}

// showContended prints the locks and limits for which workers report waiters. It ignores errors, because the scan that
// is running reports them.
func showContended(ctx context.Context, out io.Writer, source lockSource) {
	names := make(locklist.Names)
	for _, report := range source.reports() {
		switch {
		case report.Kind == limits.Lock: // workers report only locks with waiters
			names[locklist.Name{Resource: report.Name}] = true
		case report.Kind == limits.Named && report.Waiters > 0:
			names.AddPermitsUpTo(locklist.Name{Resource: report.Name, Permit: limitadmin.HighestPermit(report)})
		}
	}
	held, _ := source.read(ctx, names)
	if len(held) > 0 {
		addReportedWaiters(held, source.reports())
		_, _ = io.WriteString(out, "Locks with waiters:\n"+lockTable(held, "", cli.TerminalWidth(out))+"\nAll locks:\n")
	}
}

// findByName returns a lockFinder for one lock or permit. The finder also returns the other locks and
// permits of the name, for the error message. It scans only if a direct read finds nothing, or only a part of a large limit.
func findByName(wanted locklist.Name) lockFinder {
	return func(ctx context.Context, s cli.Streams, source lockSource) ([]locking.Held, error) {
		// Read all candidates at once, because each separate read would wait again for an unresponsive master.
		names := locklist.Names{wanted: true, {Resource: wanted.Resource}: true}
		names.AddPermitsUpTo(locklist.Name{Resource: wanted.Resource, Permit: locklist.UsualPermits})
		names.AddPermitsUpTo(locklist.Name{Resource: wanted.Resource, Permit: locklist.UsualPermits, TaskQueue: true})
		held, err := source.read(ctx, names)
		hasWanted := slices.ContainsFunc(held, func(h locking.Held) bool { return !h.TaskQueue && h.Place == wanted.Permit })
		isPart := slices.ContainsFunc(held, func(h locking.Held) bool { return !h.TaskQueue && h.Places > locklist.UsualPermits })
		needsScan := len(held) == 0 || (isPart && !hasWanted)
		if err != nil || !needsScan || cli.IsPastDeadline(ctx) {
			return held, err
		}
		return scanLocks(ctx, s, source)
	}
}
