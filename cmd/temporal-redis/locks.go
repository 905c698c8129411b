package main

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

	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// locksCommand holds the flags of locks.
type locksCommand struct {
	connection
	asJSON bool
}

func locks(s streams, env lookup) *cobra.Command {
	c := locksCommand{connection: connection{readsLocks: true}}
	cmd := &cobra.Command{
		Use:   "locks",
		Short: "List held locks and limits: task, workflow, holder, age, waiters",
		Long: "List the locks that activities hold: which task of which workflow holds each, in which process and for\n" +
			"how long, when it would end without renewal (TTL), its fence, how many wait for it, and how many lock\n" +
			"masters have it. A limit has one row, with its taken places and its oldest holder; --json lists each place.\n" +
			"It also names lock masters that have restarted and grant no locks yet.",
		Args: cobra.ExactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context(), s, env) },
	}
	c.flags(cmd.Flags())
	cmd.Flags().BoolVar(&c.asJSON, "json", false, "one JSON array instead of a table")
	return cmd
}

func (c *locksCommand) run(ctx context.Context, s streams, env lookup) error {
	return c.withPlugin(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		held, grantsIn, err := readLocks(ctx, plugin)
		if err != nil {
			return err
		}
		if c.asJSON {
			_, _ = io.WriteString(s.err, restartNotes(grantsIn)) // the output stays one array
			return printJSON(s.out, lockLines(held))
		}
		_, err = io.WriteString(s.out, lockTable(held, c.keyNamespace(env))+restartNotes(grantsIn))
		return err
	})
}

// readLocks returns the locks, and for each master the rest of its quarantine. It asks for both at the same time,
// because each request waits for a master that is away.
func readLocks(ctx context.Context, plugin *worker.Plugin) (held []locking.Held, grantsIn []time.Duration, err error) {
	manager, err := plugin.Locks(ctx)
	if err != nil {
		return nil, nil, err
	}
	var asking sync.WaitGroup
	asking.Go(func() { grantsIn, _ = manager.GrantsIn(ctx) }) // a user who may only list locks still gets them
	held, err = manager.List(ctx)
	asking.Wait()
	return held, grantsIn, err
}

// restartNotes returns a line for each master in quarantine.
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
	Place      int    `json:"place"`  // 0 for a lock
	Places     int    `json:"places"` // 0 for a lock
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

// lockTable returns a table with a row for each lock, then one for each limit.
func lockTable(held []locking.Held, namespace string) string {
	if len(held) == 0 {
		return "no locks are held in the namespace " + namespace + "\n"
	}
	rows := [][]string{{"RESOURCE", "PLACES", "TASK", "WORKFLOW", "HOLDER", "AGE", "TTL", "FENCE", "WAITERS", "MASTERS"}}
	limits := make(map[string][]locking.Held)
	for _, h := range held {
		if h.Place == 0 {
			rows = append(rows, lockRow(h, "-"))
		} else {
			limits[h.Resource] = append(limits[h.Resource], h)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		rows = append(rows, limitRow(limits[name]))
	}
	return aligned(rows)
}

// limitRow returns the row of the oldest holder of a limit, with the number of taken places.
func limitRow(places []locking.Held) []string {
	var taken, size int
	for _, h := range places {
		size = max(size, h.Places)
		if h.Masters > h.Of/2 { // a minority is no lease
			taken++
		}
	}
	oldest := slices.MaxFunc(places, func(a, b locking.Held) int { return cmp.Compare(a.Age, b.Age) })
	return lockRow(oldest, fmt.Sprintf("%d of %d", taken, size))
}

func lockRow(h locking.Held, places string) []string {
	waiters := "?"
	if h.Waiters >= 0 {
		waiters = strconv.Itoa(h.Waiters)
	}
	return []string{
		quoted(h.Resource),
		places,
		quoted(cmp.Or(h.Owner.Task, "-")),
		quoted(cmp.Or(h.Owner.WorkflowID, "-")),
		quoted(cmp.Or(h.Holder, "?")),
		h.Age.Round(100 * time.Millisecond).String(),
		h.TTL.Round(100 * time.Millisecond).String(),
		strconv.FormatUint(h.Fence, 10),
		waiters,
		fmt.Sprintf("%d of %d", h.Masters, h.Of),
	}
}
