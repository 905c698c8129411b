// Package locks is the command temporal-redis locks, which lists the held locks, finds deadlocks, and releases a lock.
package locks

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// locksCommand holds the flags of locks.
type locksCommand struct {
	cli.Connection
	asJSON bool
	only   []limits.ID // the locks and limits for which to read the workers' reports; nil for all
}

// Command returns the command locks with its subcommands.
func Command(s cli.Streams, env cli.Lookup) *cobra.Command {
	var c locksCommand
	cmd := &cobra.Command{
		Use:   "locks",
		Short: "List held locks with their holders and waiters, or release one",
		Long: "List the locks that activities hold: which task of which workflow holds each, in which process and for " +
			"how long, when it would expire without renewal (TTL), its fencing token, how many wait for it, and how many lock " +
			"masters have it. A limit of WithLimit or RunLimited has one row, with its permits in use and its oldest holder; " +
			"--json lists each permit. " +
			"If a workflow holds the lock or permit, the table shows the holder \"workflow\", and omits the task and the TTL. " +
			"The list also names lock masters that have restarted and grant no locks yet.\n\n" +
			"With --temporal, a line below the table explains each probable deadlock of RunLocked and RunLimited, and has the command " +
			"that ends it. With --json, the holds of one deadlock have the same number in the field \"deadlock\". " +
			"The search reads the pending activities, histories and open children of the holders that others wait for. It stops at --timeout. " +
			"It reports a hold only if all pending activities inside the hold are stuck waiting for locks or permits. " +
			"If the hold has no pending activities, those of the workflow's descendants count instead. " +
			"So the search can miss a deadlock in one child workflow while another child is busy.\n\n" +
			"Workers report their waiters to the main Redis, so with REDIS_LOCK_URLS also set REDIS_URL. " +
			"For the limits of task queues, see temporal-redis limits.",
		Args: cobra.ExactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context(), s, env) },
	}
	c.addFlags(cmd)
	cmd.AddCommand(releaseLock(s, env))
	return cmd
}

func (c *locksCommand) addFlags(cmd *cobra.Command) {
	c.ReadsLocks = true
	f := cmd.Flags()
	c.AddFlags(f)
	f.BoolVar(&c.asJSON, "json", false, "print one JSON array instead of a table")
	f.StringVar(&c.TemporalAddress, "temporal", "",
		"host:port of Temporal, or env for the TEMPORAL_* variables and the default profile; marks deadlocks and holds of closed workflows")
	f.StringVar(&c.TemporalProfile, "temporal-profile", "", "connect to Temporal with this profile of the temporal CLI")
}

func (c *locksCommand) run(ctx context.Context, s cli.Streams, env cli.Lookup) error {
	find := scanLocks
	if cli.IsTerminal(s.Out) && !c.asJSON {
		find = scanLocksWithPreview
	}
	list, err := c.read(ctx, s, env, find)
	if err != nil {
		return err
	}
	all := list.held
	held := slices.DeleteFunc(slices.Clone(all), func(h locking.Held) bool { return h.TaskQueue })
	var found holdFindings
	if (c.TemporalAddress != "" || c.TemporalProfile != "") && len(highestHolds(held)) > 0 {
		err = c.withInspector(ctx, s, env, func(ctx context.Context, inspector holdInspector) (err error) {
			found, err = inspector.inspect(ctx, held, list.reports)
			return err
		})
	}
	if err := cmp.Or(err, found.lookupErr); err != nil {
		cli.Warn(s, "cannot check all holders in Temporal, so the list may not flag deadlocks, or locks held by closed workflows: %s",
			cli.Quoted(err.Error()))
	}
	notes := restartNotes(list.grantsIn)
	if c.asJSON {
		_, _ = io.WriteString(s.Err, notes) // standard output must contain only the JSON array
		lines := lockLines(held)
		for i := range lines {
			lines[i].Closed = found.runs[lines[i].RunID].isClosed
		}
		markDeadlocks(lines, found.deadlocks)
		return cli.PrintJSON(s.Out, lines)
	}
	notes += found.markClosed(held, c.releaseCommandFor) + deadlockNotes(found.deadlocks, c.releaseCommandFor)
	if len(held) < len(all) {
		notes += "temporal-redis limits shows the permits of task queues\n"
	}
	_, err = io.WriteString(s.Out, lockTable(held, c.KeyNamespace(env), cli.TerminalWidth(s.Out))+notes)
	return err
}

// withInspector connects to Temporal and Redis while do runs.
func (c *locksCommand) withInspector(ctx context.Context, s cli.Streams, env cli.Lookup, do func(context.Context, holdInspector) error) error {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	options, err := c.TemporalOptions(env)
	if err != nil {
		return err
	}
	temporal, err := cli.NewTemporalClient(ctx, options)
	if err != nil {
		return err
	}
	return c.WithPluginForListing(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		return do(ctx, holdInspector{temporal: temporal.WorkflowService(), plugin: plugin, timeout: c.Timeout})
	})
}

// reportsTimeout bounds the wait for the workers' reports. The reports are optional, so that locks can be listed even
// while the main Redis is unavailable.
const reportsTimeout = 3 * time.Second

// maxReportAge is how old the workers' reports may be when the scan for locks ends. After a longer scan they are read
// again.
const maxReportAge = 5 * time.Second

// lockListing holds the data about locks and permits that the command has read from Redis.
type lockListing struct {
	held     []locking.Held
	grantsIn []time.Duration     // for each master, the time until it grants locks again after a restart
	reports  []limitadmin.Status // what the workers report; empty if that cannot be read
}

// read reads the locks, the workers' reports and the masters' quarantines. It sends its requests concurrently, so that
// their timeouts do not add up if a server is unavailable.
func (c *locksCommand) read(ctx context.Context, s cli.Streams, env cli.Lookup, find lockFinder) (list lockListing, err error) {
	if _, err := c.TemporalOptions(env); err != nil { // sets the Temporal namespace, from which the key prefix is derived
		return lockListing{}, err
	}
	err = c.WithPluginForListing(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		manager, err := plugin.Locks(ctx)
		if err != nil {
			return err
		}
		// Errors in reading the reports and the quarantines are ignored, so that a Redis user who is only allowed to list
		// locks still gets the list.
		source := lockSource{manager: manager, reports: sync.OnceValue(func() []limitadmin.Status { return optionalReports(ctx, plugin, c.only) })}
		var optional sync.WaitGroup
		optional.Go(func() { list.grantsIn, _ = manager.GrantsIn(ctx) })
		optional.Go(func() { source.reports() })
		started := time.Now()
		list.held, err = find(ctx, s, source)
		optional.Wait()
		list.reports = source.reports()
		if err == nil && len(list.reports) > 0 && time.Since(started) > maxReportAge && !cli.IsPastDeadline(ctx) {
			list.reports = optionalReports(ctx, plugin, c.only)
		}
		addReportedWaiters(list.held, list.reports)
		return err
	})
	if err == nil && len(list.held) == 0 {
		cli.WarnOfWrongPrefix(ctx, s, env, &c.Connection)
	}
	return list, err
}

// optionalReports returns the workers' reports, or none if they cannot be read within reportsTimeout.
func optionalReports(ctx context.Context, plugin *worker.Plugin, only []limits.ID) []limitadmin.Status {
	ctx, cancel := context.WithTimeout(ctx, reportsTimeout)
	defer cancel()
	reports, _ := cli.ReadLimitReports(ctx, plugin, only...)
	return reports
}

// addReportedWaiters sets Held.Waiters to the count that workers report, if that is higher. Neither count is complete.
// The lock masters see only the waiters that are blocked in Redis at this moment. The reports also include activities
// that are queued inside a worker or were requeued, but not the waiters of programs without the plugin.
func addReportedWaiters(held []locking.Held, reports []limitadmin.Status) {
	waiters := make(map[limits.ID]int)
	for _, report := range reports {
		waiters[report.ID] = report.Waiters
	}
	for i, h := range held {
		id := limits.ID{Kind: limits.Lock, Name: h.Resource}
		if h.Place > 0 {
			id.Kind = limits.Named
		}
		if reported := waiters[id]; reported > 0 && !h.TaskQueue {
			held[i].Waiters = max(h.Waiters, reported)
		}
	}
}

// restartNotes returns a line for each lock master that has restarted and does not grant locks yet.
func restartNotes(grantsIn []time.Duration) string {
	var notes strings.Builder
	for i, left := range grantsIn {
		if left > 0 {
			fmt.Fprintf(&notes, "lock master %d restarted; grants locks in %.0f s\n", i+1, math.Ceil(left.Seconds()))
		}
	}
	return notes.String()
}

// lockLine is a locking.Held in JSON.
type lockLine struct {
	Resource   string `json:"resource"`
	Holder     string `json:"holder"`
	Age        int64  `json:"age_ms"`
	TTL        int64  `json:"ttl_ms"`
	Fence      uint64 `json:"fence"`
	Waiters    *int   `json:"waiters"` // null if unknown
	Masters    int    `json:"masters"`
	Of         int    `json:"of"`
	Task       string `json:"task"`
	WorkflowID string `json:"workflow_id"`
	RunID      string `json:"run_id,omitempty"`   // set if a workflow holds the lock
	Closed     bool   `json:"closed,omitempty"`   // that run has closed; only with --temporal
	Deadlock   int    `json:"deadlock,omitempty"` // the number of its probable deadlock, from 1; only with --temporal
	Place      int    `json:"place"`              // 0 for a lock
	Places     int    `json:"places"`             // 0 for a lock
}

func lockLines(held []locking.Held) []lockLine {
	lines := make([]lockLine, 0, len(held))
	for _, h := range held {
		line := lockLine{
			Resource:   h.Resource,
			Holder:     h.Holder,
			Age:        h.Age.Milliseconds(),
			TTL:        h.TTL.Milliseconds(),
			Fence:      h.Fence,
			Masters:    h.Masters,
			Of:         h.Of,
			Task:       h.Owner.Task,
			WorkflowID: h.Owner.WorkflowID,
			RunID:      h.RunID,
			Place:      h.Place,
			Places:     h.Places,
		}
		if h.Waiters >= 0 {
			line.Waiters = &h.Waiters
		}
		lines = append(lines, line)
	}
	return lines
}

// lockTable returns a table with a row for each lock, then one for each limit. See fitted for width.
func lockTable(held []locking.Held, namespace string, width int) string {
	if len(held) == 0 {
		return "no locks are held in the namespace " + namespace + "\n"
	}
	rows := [][]string{lockHeadings("PERMITS")}
	permits := make(map[string][]locking.Held)
	for _, h := range held {
		if h.Place == 0 {
			rows = append(rows, lockRow(h, cli.None))
		} else {
			permits[h.Resource] = append(permits[h.Resource], h)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(permits)) {
		rows = append(rows, limitRow(permits[name]))
	}
	return cli.Fitted(rows, width)
}

func lockHeadings(permits string) []string {
	return []string{"RESOURCE", permits, "TASK", "WORKFLOW", "HOLDER", "AGE", "TTL", "FENCE", "WAITERS", "MASTERS"}
}

// limitRow returns the row of the oldest holder of a limit, with the number of permits in use.
func limitRow(permits []locking.Held) []string {
	var taken, size int
	for _, h := range permits {
		size = max(size, h.Places)
		if h.Masters > h.Of/2 { // a permit is only held if a majority of the masters has it
			taken++
		}
	}
	oldest := slices.MaxFunc(permits, func(a, b locking.Held) int { return cmp.Compare(a.Age, b.Age) })
	return lockRow(oldest, fmt.Sprintf("%d of %d", taken, size))
}

func lockRow(h locking.Held, permits string) []string {
	waiters := "?"
	if h.Waiters >= 0 {
		waiters = strconv.Itoa(h.Waiters)
	}
	ttl := h.TTL.Round(100 * time.Millisecond).String()
	if h.RunID != "" { // a workflow's hold lasts until its function returns, so a TTL would mislead
		ttl = cli.None
	}
	return []string{
		cli.Quoted(h.Resource),
		permits,
		cli.Quoted(cmp.Or(h.Owner.Task, cli.None)),
		cli.Quoted(cmp.Or(h.Owner.WorkflowID, cli.None)),
		cli.Quoted(cmp.Or(h.Holder, "?")),
		h.Age.Round(100 * time.Millisecond).String(),
		ttl,
		strconv.FormatUint(h.Fence, 10),
		waiters,
		fmt.Sprintf("%d of %d", h.Masters, h.Of),
	}
}
