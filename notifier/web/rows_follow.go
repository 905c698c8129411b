package web

import (
	"context"

	"github.com/compozy/temporal-redis/notifier"
)

// workflowNews brings what is known of the selected workflow to the visitor's goroutine. The zero value brings nothing.
type workflowNews struct {
	events   chan notifier.Event
	problems chan string   // why there are no events
	queues   <-chan string // the answers of notifier.WatchWorkers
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

// follow sends the events of a workflow, or why there are none, until ctx ends.
func (h *handler) follow(ctx context.Context, id string, news workflowNews) {
	reportOutage := func() error {
		send(ctx, news.problems, "Its events are in Redis, which is unavailable.")
		return ctx.Err()
	}
	sub, err := h.subscribe(ctx, id, wholeLog(), reportOutage)
	if err != nil {
		_, text := explain(err)
		send(ctx, news.problems, text)
		return
	}

	go func() { // a subscription does not report that there is nothing to begin with
		states, err := h.hub.States(ctx, id)
		if err == nil && len(states) == 0 {
			send(ctx, news.problems, noEvents)
		}
	}()
	for ev := range sub.Events() {
		send(ctx, news.events, ev)
	}
}

// send sends a value, unless ctx ends first.
func send[T any](ctx context.Context, to chan<- T, value T) {
	select {
	case to <- value:
	case <-ctx.Done():
	}
}
