package web

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/notifier"
)

const (
	// keepAliveEvery is how often a stream sends a comment, so that proxies do not close it.
	keepAliveEvery = 15 * time.Second
	// writeTimeout limits one write to a client. A client that reads more slowly is disconnected;
	// it can reconnect and resume.
	writeTimeout = 10 * time.Second
)

// streams counts the open streams. It is safe for concurrent use.
type streams struct {
	mu  sync.Mutex
	all int
	of  map[string]int // number by client
}

// open counts a new stream of a client, and returns a function that ends it. If a limit is reached, it returns an
// error and its HTTP status.
func (s *streams) open(client string, o *Options) (end func(), status int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.all >= o.MaxStreams:
		return nil, http.StatusServiceUnavailable, fmt.Errorf("all %d event streams of this server are in use; try again later (MaxStreams)", s.all)
	case s.of[client] >= o.MaxStreamsPerClient:
		return nil, http.StatusTooManyRequests, fmt.Errorf("this client has %d event streams open; close some (MaxStreamsPerClient)", s.of[client])
	}
	s.all++
	s.of[client]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.all--
		if s.of[client]--; s.of[client] == 0 {
			delete(s.of, client)
		}
	}, 0, nil
}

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
	end, status, err := h.streams.open(h.options.Client(r), &h.options)
	if err != nil {
		sendError(w, status, err.Error())
		return
	}
	defer end()
	s := &stream{w: w, response: http.NewResponseController(w), timeout: h.options.writeTimeout}
	sub, err := h.subscribe(r, s, begin)
	if err != nil {
		if !s.begun {
			sendHubError(w, err)
		}
		return
	}
	defer sub.Close()
	alive := time.NewTicker(keepAliveEvery)
	defer alive.Stop()
	for err = s.write(": connected\n\n"); err == nil; {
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

// stream is the connection to one client.
type stream struct {
	w        http.ResponseWriter
	response *http.ResponseController
	timeout  time.Duration // of one write
	begun    bool          // there is a response
}

// write writes messages, or comments, which clients ignore.
func (s *stream) write(text string) error {
	// If a middleware hides the connection, only the time-outs of the host's server apply.
	_ = s.response.SetWriteDeadline(time.Now().Add(s.timeout))
	// The connection may serve other requests, and with HTTP/2 a deadline ends the stream even if
	// nothing is being written.
	defer func() { _ = s.response.SetWriteDeadline(time.Time{}) }()
	if !s.begun {
		s.begun = true
		s.w.Header().Set("Content-Type", "text/event-stream")
		s.w.Header().Set("Cache-Control", "no-store")
		s.w.Header().Set("X-Accel-Buffering", "no") // else nginx buffers the stream
		if err := s.response.Flush(); err != nil {
			sendError(s.w, http.StatusInternalServerError, "a middleware of this server hides http.Flusher; event streams need it")
			return err
		}
	}
	if _, err := io.WriteString(s.w, text); err != nil {
		return err
	}
	return s.response.Flush()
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

// subscribe subscribes to the workflow of a request. During an outage of Redis it keeps the stream open
// and tries again, because browsers do not reconnect after an error response.
func (h *handler) subscribe(r *http.Request, s *stream, opts []notifier.SubscribeOption) (*notifier.Subscription, error) {
	if h.options.StatusSource != nil {
		opts = append(opts, notifier.WithStatusSource(h.options.StatusSource))
	}
	var retry backoff.Backoff
	for {
		sub, err := h.hub.Subscribe(r.Context(), workflowID(r), opts...)
		if !errors.Is(err, notifier.ErrUnavailable) {
			return sub, err
		}
		if err := s.write(": Redis is away\n\n"); err != nil {
			return nil, err
		}
		if err := retry.Wait(r.Context()); err != nil {
			return nil, err
		}
	}
}
