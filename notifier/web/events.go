package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/notifier"
)

// events serves the events of a workflow until the client disconnects.
func (h *handler) events(w http.ResponseWriter, r *http.Request) {
	id := workflowID(r)
	if id == "" {
		sendError(w, http.StatusBadRequest, "name a workflow, as in events?id=order-17")
		return
	}
	if !h.authorize(w, r, id) {
		return
	}
	begin, err := startOption(r)
	if err != nil {
		sendError(w, http.StatusBadRequest, err.Error())
		return
	}
	s, end := h.openStream(w, r)
	if s == nil {
		return
	}
	defer end()
	// Browsers do not reconnect after an error response, so the stream stays open during an outage.
	sub, err := h.subscribe(r.Context(), id, begin, func() error { return s.write(": Redis is away\n\n") })
	if err != nil {
		if !s.begun {
			sendHubError(w, err)
		}
		return
	}
	defer sub.Close()
	alive := time.NewTicker(keepAliveEvery)
	defer alive.Stop()
	err = s.write(": connected\n\n")
	for err == nil {
		select {
		case ev, ok := <-sub.Events():
			if !ok {
				return
			}
			err = s.write(messageOf(ev))
		case <-alive.C:
			err = s.write(": alive\n\n")
		}
	}
}

// messageOf returns an event as a message. Events without an ID do not change the Last-Event-ID of the
// client.
func messageOf(ev notifier.Event) string {
	text, _ := json.Marshal(ev) // Data comes from valid JSON
	message := "data: " + string(text) + "\n\n"
	if ev.ID > 0 {
		return fmt.Sprintf("id: %s:%d\n%s", ev.Epoch, ev.ID, message)
	}
	return message
}

// startOption returns where the stream of a request begins.
func startOption(r *http.Request) ([]notifier.SubscribeOption, error) {
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		at := strings.LastIndex(last, ":")
		id, err := strconv.ParseInt(last[at+1:], 10, 64)
		if at <= 0 || err != nil || id <= 0 {
			return nil, fmt.Errorf("the Last-Event-ID %.100q is not one that this server gave; leave it out to begin with the present states", last)
		}
		return []notifier.SubscribeOption{notifier.After(last[:at], id)}, nil
	}
	switch from := r.URL.Query().Get("from"); from {
	case "":
		return nil, nil
	case "start":
		return []notifier.SubscribeOption{notifier.After("", 0)}, nil // unlike FromStart, reports a gap if the log has been trimmed
	default:
		return nil, fmt.Errorf("from=%.100q is unknown; write from=start for all events of the log, or leave it out for the present states", from)
	}
}

// subscribe subscribes to a workflow. During an outage of Redis it calls away and tries again, until that returns an error.
func (h *handler) subscribe(ctx context.Context, id string, opts []notifier.SubscribeOption, away func() error) (*notifier.Subscription, error) {
	opts = append(opts, notifier.WithStatusSource(h.options.StatusSource))
	var retry backoff.Backoff
	for {
		sub, err := h.hub.Subscribe(ctx, id, opts...)
		if !errors.Is(err, notifier.ErrUnavailable) {
			return sub, err
		}
		if err := away(); err != nil {
			return nil, err
		}
		if err := retry.Wait(ctx); err != nil {
			return nil, err
		}
	}
}
