package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// visitor is one open page. Only the goroutine of its request uses it.
type visitor struct {
	*handler
	request *http.Request
	stream  *stream
	query   query

	mayRead   map[string]bool     // results of Options.Authorize by workflow id
	couldRead map[string]bool     // mayRead of the list before
	listed    []*notifier.Summary // the workflows that it may read, when the list was last built
	outage    notifier.Outage     // at that time
	reading   view.Reading        // of the limits, at that time
	sentList  sentParts

	selected     notifier.Workflow
	problem      string // why the selected workflow has no events
	sentWorkflow sentParts
}

// serve sends changes until ctx ends, the client has gone, or the hub is closed.
func (v *visitor) serve(ctx context.Context) (err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	news := v.followSelected(ctx)
	listDue := time.NewTimer(0)
	defer listDue.Stop()
	alive := time.NewTicker(keepAliveEvery)
	defer alive.Stop()

	gather := gatherFor
	var workflowDue <-chan time.Time // nil while the client has all of the selected workflow
	workflowChanged := func() {
		if workflowDue == nil && v.query.selected != "" {
			workflowDue = time.After(gather)
		}
	}
	for err == nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-alive.C:
			err = v.stream.comment("alive")
		case <-workflowDue:
			workflowDue = nil
			gather, err = v.sendWorkflow()
		case <-listDue.C:
			var next time.Duration
			next, err = v.sendList()
			listDue.Reset(next)
			workflowChanged() // its children and the outage come from the list
		case ev := <-news.events:
			ev.Wait = waitForPage(ev.Wait, v.mayReadWorkflow)
			v.selected.Apply(ev)
			workflowChanged()
		case problem := <-news.problems:
			v.problem = problem
			workflowChanged()
		case queue := <-news.queues:
			v.selected.QueueWithoutWorker = queue
			workflowChanged()
		}
	}
	return err
}

// sendList sends what has changed in the list. It returns when to call it again.
func (v *visitor) sendList() (next time.Duration, err error) {
	overview := v.overview()
	if err := overview.Err(); errors.Is(err, notifier.ErrClosed) {
		return 0, err
	}

	v.reading = v.limits.Latest()
	began := time.Now()
	loaded := overview.Loaded()
	v.outage = overview.Outage()
	v.listed = v.readable(overview.Summaries())
	v.reconcile()
	conditions := v.conditions()
	for i, w := range v.listed {
		v.listed[i] = conditions.Workflow(w)
	}
	rows := listParts(v.listed, v.query, began)
	rows["state"] = v.state(loaded)
	v.addLimitParts(rows)

	pause := listEvery
	if !loaded && !v.outage.Away {
		pause = loadingEvery
	}
	next = max(pause, pauseFactor*time.Since(began))
	return next, v.send("list", v.sentList.update(rows))
}

func (v *visitor) conditions() view.Conditions {
	return view.Conditions{Outage: v.outage, Limits: func() view.Reading { return v.reading }}
}

// sendWorkflow sends what has changed in the selected workflow. It returns how long to gather changes the next time.
func (v *visitor) sendWorkflow() (gather time.Duration, err error) {
	began := time.Now()
	v.reconcile()
	rows := v.workflowParts()
	gather = max(gatherFor, pauseFactor*time.Since(began))
	return gather, v.send("workflow", v.sentWorkflow.update(rows))
}

// reconcile makes the list and the selected workflow agree on bad news. Each learns it from its own queries to Temporal.
func (v *visitor) reconcile() {
	at := slices.IndexFunc(v.listed, func(w *notifier.Summary) bool { return w.ID == v.selected.ID && w.RunID == v.selected.RunID })
	if at < 0 {
		return
	}
	if listed := v.listed[at]; listed.Ended() && !v.selected.Ended() {
		v.selected.Apply(listed.Event())
		return
	}
	selected := v.selected.Summary()
	if status := view.WorkflowStatus(selected); selected.Ended() || status == view.Failing || status == view.Unknown {
		v.listed[at] = selected
	}
}

func (v *visitor) state(loaded bool) listState {
	state := listState{Loaded: loaded, Workflows: len(v.listed), TemporalFails: v.temporal.Failure() != nil}
	if v.outage.Away {
		waiting := 0
		for _, w := range v.listed {
			waiting += w.TasksBlocked
		}
		state.AwaySince = v.outage.Since.UTC()
		state.Away = v.outage.Explain(waiting)
	}
	return state
}

// readable returns the workflows that the visitor may read. It calls Authorize once for each.
func (v *visitor) readable(all []*notifier.Summary) (allowed []*notifier.Summary) {
	if v.options.Authorize == nil {
		return all
	}
	v.couldRead, v.mayRead = v.mayRead, make(map[string]bool, len(all))
	for _, w := range all {
		if v.mayReadWorkflow(w.ID) {
			allowed = append(allowed, summaryForPage(w, v.mayReadWorkflow))
		}
	}
	return allowed
}

// mayReadWorkflow calls Authorize, unless this list or the one before has its result.
func (v *visitor) mayReadWorkflow(id string) bool {
	if v.options.Authorize == nil {
		return true
	}
	may, known := v.mayRead[id]
	if !known {
		may, known = v.couldRead[id]
	}
	if !known {
		may = v.allowed(v.request, id)
	}
	v.mayRead[id] = may
	return may
}

// send sends parts that have changed, with the server's time.
func (v *visitor) send(event string, changed sentParts) error {
	if len(changed) == 0 {
		return nil
	}
	text, err := json.Marshal(map[string]any{"time": time.Now().UTC(), "parts": changed})
	if err != nil {
		return err
	}
	return v.stream.write(fmt.Sprintf("event: %s\ndata: %s\n\n", event, text))
}

// followSelected follows the selected workflow, if there is one, until ctx ends.
func (v *visitor) followSelected(ctx context.Context) workflowNews {
	id := v.query.selected
	if id == "" {
		return workflowNews{}
	}
	if !v.allowed(v.request, id) {
		v.problem = "You are not allowed to see this workflow."
		return workflowNews{}
	}
	news := workflowNews{
		events:   make(chan notifier.Event, 64),
		problems: make(chan string),
		queues:   notifier.WatchWorkers(ctx, v.options.StatusSource, id),
	}
	go v.follow(ctx, id, news)
	return news
}

// workflowParts returns the selected workflow: "head", "batch" if it is one, "task N" from 0, and "child ID". It returns none
// until something is known.
func (v *visitor) workflowParts() parts {
	w := &v.selected
	if w.ID == "" && v.problem == "" {
		return nil
	}
	if w.ID == "" {
		return parts{"head": headRow{ID: v.query.selected, Problem: v.problem}}
	}

	conditions := v.conditions()
	head := headRowOf(w, conditions)
	rows := make(parts)
	for i, task := range w.Tasks {
		rows["task "+strconv.Itoa(i)] = taskRowOf(w, task, conditions)
	}
	now := time.Now()
	if batch := view.BatchOf(w, conditions); batch != nil {
		rows["batch"] = batchRowOf(w, batch, now)
	}
	children := childrenOf(w, v.listed, now)
	shown := min(len(children), maxChildren)
	for _, child := range children[:shown] {
		rows["child "+child.ID] = rowOf(child, now)
	}
	head.MoreChildren = len(children) - shown
	rows["head"] = head
	return rows
}
