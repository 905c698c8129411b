package web

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// This file serves /rows, the stream of the page. rows_list.go and rows_workflow.go make what it sends.

const (
	// listEvery is how often the list is made anew, and loadingEvery how often until all workflows have been read.
	listEvery, loadingEvery = time.Second, 100 * time.Millisecond
	// gatherFor is how long the selected workflow waits for further events before its rows are made. If making them takes
	// long, it waits longer, so that at most a tenth of the time is spent on it.
	gatherFor = 15 * time.Millisecond
)

// parts are the named parts of the list, or of the selected workflow.
type parts map[string]any

// sentParts has the JSON of the parts that a client has.
type sentParts map[string]json.RawMessage

// update records parts, and returns those that have changed, with null for those that are gone.
func (sent sentParts) update(now parts) (changed sentParts) {
	changed = make(sentParts)
	for name := range sent {
		if _, stays := now[name]; !stays {
			delete(sent, name)
			changed[name] = nil
		}
	}
	for name, part := range now {
		text, _ := json.Marshal(part) // texts, finite numbers, and times that came as JSON
		if !bytes.Equal(text, sent[name]) {
			sent[name], changed[name] = text, text
		}
	}
	return changed
}

// visitor is one open page. Only the goroutine of its request uses it.
type visitor struct {
	*handler
	request *http.Request
	stream  *stream
	query   query

	mayRead  map[string]bool     // answers of Options.Authorize by workflow id
	listed   []*notifier.Summary // the workflows that it may read, when the list was made last
	outage   notifier.Outage     // at that time
	workflow notifier.Workflow   // the selected one
	problem  string              // why that has no events

	sentList, sentWorkflow sentParts
}

// rows serves the list and the selected workflow, and then what changes, until the client disconnects.
func (h *handler) rows(w http.ResponseWriter, r *http.Request) {
	q, err := queryOf(r)
	if err != nil {
		sendError(w, http.StatusBadRequest, err.Error())
		return
	}
	if !h.authorize(w, r, "") {
		return
	}
	s, end := h.openStream(w, r)
	if s == nil {
		return
	}
	defer end()
	endCompression := h.compress(s, r)
	defer endCompression()
	v := &visitor{handler: h, request: r, stream: s, query: q, sentList: make(sentParts), sentWorkflow: make(sentParts)}
	_ = v.serve(r.Context()) // the client has gone, or the hub is closed
}

func (v *visitor) serve(ctx context.Context) (err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	events, problems, queues := v.followSelected(ctx)
	list := time.NewTimer(0)
	defer list.Stop()
	alive := time.NewTicker(keepAliveEvery)
	defer alive.Stop()
	var gathered <-chan time.Time // nil while the client has all of the selected workflow
	gather := gatherFor
	for err == nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-alive.C:
			err = v.stream.write(": alive\n\n")
			continue
		case <-gathered:
			began := time.Now()
			rows := v.workflowParts()
			gathered, gather = nil, max(gatherFor, 10*time.Since(began))
			err = v.send("workflow", v.sentWorkflow.update(rows))
			continue
		case <-list.C:
			var next time.Duration
			next, err = v.sendList()
			list.Reset(next)
		case ev := <-events:
			v.workflow.Apply(ev)
		case v.problem = <-problems:
		case queue := <-queues:
			v.workflow.QueueWithoutWorker = queue
		}
		if gathered == nil && v.query.selected != "" { // the list has its children and the outage, too
			gathered = time.After(gather)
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
	began, loaded := time.Now(), overview.Loaded()
	v.outage = overview.Outage()
	v.listed = v.readable(overview.Summaries())
	rows := listParts(v.listed, v.query, began)
	rows["state"] = stateOf(v.listed, loaded, v.outage)
	next = max(listEvery, 10*time.Since(began))
	if !loaded && !v.outage.Away {
		next = max(loadingEvery, 10*time.Since(began))
	}
	return next, v.send("list", v.sentList.update(rows))
}

// readable returns the workflows that the visitor may read. It asks about each one once.
func (v *visitor) readable(all []*notifier.Summary) (allowed []*notifier.Summary) {
	if v.options.Authorize == nil {
		return all
	}
	answers := make(map[string]bool, len(all))
	for _, w := range all {
		may, asked := v.mayRead[w.ID]
		if !asked {
			may = v.allowed(v.request, w.ID)
		}
		answers[w.ID] = may
		if may {
			allowed = append(allowed, w)
		}
	}
	v.mayRead = answers
	return allowed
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

// followSelected follows the selected workflow until ctx ends. problems gets why there are no events, and queues the
// answers of notifier.WatchWorkers.
func (v *visitor) followSelected(ctx context.Context) (_ <-chan notifier.Event, _, queues <-chan string) {
	id := v.query.selected
	if id == "" {
		return nil, nil, nil
	}
	if !v.allowed(v.request, id) {
		v.problem = "You are not allowed to see this workflow."
		return nil, nil, nil
	}
	events, problems := make(chan notifier.Event, 64), make(chan string)
	tell := func(problem string) error {
		select {
		case problems <- problem:
		case <-ctx.Done():
		}
		return ctx.Err()
	}
	go func() {
		wholeLog := []notifier.SubscribeOption{notifier.After("", 0)}
		sub, err := v.subscribe(ctx, id, wholeLog, func() error { return tell("Its events are in Redis, which is away.") })
		if err != nil {
			_, text := explain(err)
			_ = tell(text)
			return
		}
		go func() {
			if states, err := v.hub.States(ctx, id); err == nil && len(states) == 0 {
				_ = tell(noEvents)
			}
		}()
		for ev := range sub.Events() {
			select {
			case events <- ev:
			case <-ctx.Done():
			}
		}
	}()
	return events, problems, notifier.WatchWorkers(ctx, v.options.StatusSource, id)
}
