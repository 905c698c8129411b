package erasure

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/childid"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/notifier"
)

// workflow is what Redis knows of a workflow id.
type workflow struct {
	id       string
	eventsID string   // the id under which its events are published
	prefixes []string // the channel prefixes under which it may have events
	logs     []string // those under which it has

	runIDs   []string
	parentID string // an id of events
	record   string // the key of its record, if it has one; see package uses
	isOpen   bool   // as far as Redis knows
	depth    int    // 0 for a workflow with the prefix, 1 for its unnamed child, and so on
}

// isOpenByEvents ignores the record, which can outlast its workflow by a TTL.
func (w *workflow) isOpenByEvents() bool { return w.isOpen && len(w.logs) > 0 }

// tenant has the workflows with the prefix, and their unnamed descendants.
type tenant struct {
	hasPrefix func(name string) bool
	workflows map[string]*workflow
	eventIDs  map[string]bool
}

// owns reports whether a name has the prefix, or starts with the id of one of the tenant's unnamed workflows.
func (t *tenant) owns(name string) bool {
	return t.hasPrefix(name) || t.workflows[childid.Leading(name)] != nil
}

func (e *erasure) findWorkflows(ctx context.Context, found *inventory) (*tenant, error) {
	candidates := e.candidatesIn(found)
	reads, reading := errgroup.WithContext(ctx)
	reads.SetLimit(concurrentReads)
	for _, w := range candidates {
		reads.Go(func() error { return e.readEvents(reading, w) })
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}

	var next []*workflow
	byParent, byParentRun, byLeading := make(map[string][]*workflow), make(map[string][]*workflow), make(map[string][]*workflow)
	for _, w := range candidates {
		switch {
		case e.hasPrefix(w.id):
			next = append(next, w)
		case !childid.IsGenerated(w.id): // its id starts with that of an unnamed child
			byLeading[childid.Leading(w.id)] = append(byLeading[childid.Leading(w.id)], w)
		case e.hasPrefix(w.parentID): // the parent may have nothing left in Redis
			w.depth = 1
			next = append(next, w)
		default:
			byParent[w.parentID] = append(byParent[w.parentID], w)
			byParentRun[childid.ParentRun(w.id)] = append(byParentRun[childid.ParentRun(w.id)], w)
		}
	}

	t := &tenant{hasPrefix: e.hasPrefix, workflows: make(map[string]*workflow), eventIDs: make(map[string]bool)}
	for ; len(next) > 0; next = next[1:] {
		w := next[0]
		t.workflows[w.id], t.eventIDs[w.eventsID] = w, true
		children := slices.Concat(byParent[w.eventsID], byLeading[w.id])
		for _, runID := range w.runIDs {
			children = slices.Concat(children, byParentRun[runID])
		}
		for _, child := range children {
			if child.depth == 0 {
				child.depth = w.depth + 1
				next = append(next, child)
			}
		}
	}
	return t, nil
}

// candidatesIn returns the workflows with the prefix, and the unnamed children of all tenants.
func (e *erasure) candidatesIn(found *inventory) []*workflow {
	byID, prefixes := make(map[string]*workflow), map[string]bool{e.ChannelPrefix: true}
	add := func(id string) *workflow {
		if byID[id] == nil {
			byID[id] = &workflow{id: id}
		}
		return byID[id]
	}
	for key, k := range found.keys {
		if id := childid.Leading(k.Name); id != "" {
			add(id)
		}
		if !k.isOfWorkflow() {
			continue
		}
		switch w := add(k.Name); {
		case k.runID != "":
			w.runIDs = append(w.runIDs, k.runID)
		case k.Family == "uses":
			w.record = key
		case k.Family == "events":
			prefixes[k.Part], w.eventsID = true, w.id
		}
	}
	all := slices.Collect(maps.Keys(prefixes))
	for _, w := range byID {
		w.prefixes = all
		if w.eventsID == "" && e.WorkflowID != nil {
			w.eventsID = e.WorkflowID(w.id)
		}
		w.eventsID = cmp.Or(w.eventsID, w.id)
	}
	return slices.Collect(maps.Values(byID))
}

// readEvents adds to a workflow what its events say.
func (e *erasure) readEvents(ctx context.Context, w *workflow) error {
	for _, prefix := range w.prefixes {
		states, err := e.States(ctx, prefix, w.eventsID)
		if err != nil && (rediserr.IsTransient(err) || ctx.Err() != nil) { // a damaged log must not prevent an erasure
			return err
		}
		var state notifier.Workflow
		for _, ev := range states {
			state.Apply(ev)
			if ev.RunID != "" && !slices.Contains(w.runIDs, ev.RunID) {
				w.runIDs = append(w.runIDs, ev.RunID)
			}
			if ev.ParentID != "" {
				w.parentID = childid.Owner(w.id, ev.ParentID, ev.ParentRunID)
			}
		}
		if len(states) > 0 {
			w.logs = append(w.logs, prefix)
		}
		w.isOpen = w.isOpen || state.RunID != "" && !state.Ended()
	}
	e.advance(1, 0)
	if len(w.logs) > 0 || w.record == "" {
		return nil
	}

	// The events may have been deleted to free memory. A record is deleted soon after its workflow's end, so a run that
	// has written to it, or that a sweep has seen, is open.
	members, err := e.Redis.ZRangeByScore(ctx, w.record, &redis.ZRangeBy{Min: "-inf", Max: "+inf"}).Result()
	w.isOpen = slices.ContainsFunc(members, func(m string) bool { return m == "swept" || strings.HasPrefix(m, "run ") && m != "run " })
	return wrap(ctx, "read a record", err)
}
