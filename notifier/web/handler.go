package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// ErrInvalidOptions is wrapped by NewHandler's errors.
var ErrInvalidOptions = errors.New("invalid options")

// Options are the settings of a handler. The zero value works.
type Options struct {
	// StatusSource supplies the status of workflows without new events, and during an outage of
	// Redis; see notifier.WithStatusSource. Defaults to none.
	StatusSource notifier.StatusSource
	// Namespace is the Temporal namespace that the page names. Defaults to none.
	Namespace string
	// TemporalUI is the URL of Temporal's own UI, for links from the page. It needs Namespace.
	// Defaults to no links.
	TemporalUI string
	// Authorize is called for each request. If it returns an error, the response has status 403,
	// without the text of the error. workflowID is "" for the page and for the list. Authorize
	// is also called for each workflow in a list, which omits those with an error; the stream of the
	// page asks once for each. Defaults to allowing all requests.
	Authorize func(r *http.Request, workflowID string) error
	// MaxStreams is the largest number of open event streams. Further requests get status 503.
	// Defaults to 10,000.
	MaxStreams int
	// MaxStreamsPerClient is the largest number of open event streams of one client. Further
	// requests get status 429. Defaults to 100.
	MaxStreamsPerClient int
	// Client identifies the client of a request for MaxStreamsPerClient. Defaults to the IP address
	// of the connection. Behind a proxy that is the same for all clients, so set Client there.
	Client func(r *http.Request) string
	// Preload makes the handler follow all workflows from NewHandler on, not from the first request for a list. So a page
	// that is first opened during an outage of Redis has the last list, and knows when the outage began. Defaults to false.
	Preload bool

	writeTimeout time.Duration // the constant except in tests
}

// handler serves the requests.
type handler struct {
	hub      *notifier.Hub
	options  Options
	index    []byte // the page
	streams  streams
	overview func() *notifier.Overview // starts it at the first call; it runs until the hub is closed
}

// NewHandler returns a handler that reads from hub. The handler needs no Close: its streams end with
// their requests, or when the caller closes hub. The error wraps ErrInvalidOptions.
func NewHandler(hub *notifier.Hub, options Options) (http.Handler, error) {
	if hub == nil {
		return nil, fmt.Errorf("web: %w: NewHandler needs a notifier.Hub; Plugin.Subscriber gives one", ErrInvalidOptions)
	}
	if options.MaxStreams < 0 || options.MaxStreamsPerClient < 0 {
		return nil, fmt.Errorf("web: %w: MaxStreams is %d and MaxStreamsPerClient %d; use 0 for the default, or more",
			ErrInvalidOptions, options.MaxStreams, options.MaxStreamsPerClient)
	}
	index, err := indexPage(&options)
	if err != nil {
		return nil, err
	}
	options.MaxStreams = cmp.Or(options.MaxStreams, 10_000)
	options.MaxStreamsPerClient = cmp.Or(options.MaxStreamsPerClient, 100)
	options.writeTimeout = cmp.Or(options.writeTimeout, writeTimeout)
	if options.Client == nil {
		options.Client = clientAddress
	}
	h := &handler{hub: hub, options: options, index: index, streams: streams{of: make(map[string]int)}}
	h.overview = sync.OnceValue(func() *notifier.Overview {
		return hub.Overview(context.Background(), notifier.OverviewOptions{StatusSource: options.StatusSource})
	})
	if options.Preload {
		h.overview()
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", h.page)
	mux.HandleFunc("GET /{file}", h.page)
	mux.HandleFunc("GET /rows", h.rows)
	mux.HandleFunc("GET /workflows", h.list)
	mux.HandleFunc("GET /workflow", h.state)
	mux.HandleFunc("GET /events", h.events)
	mux.HandleFunc("GET /workflows/{id}", h.state)
	mux.HandleFunc("GET /workflows/{id}/events", h.events)
	return mux, nil
}

// workflowID returns the workflow id of a request. It is in the query, because some proxies decode
// paths; only earlier versions had it there.
func workflowID(r *http.Request) string { return cmp.Or(r.PathValue("id"), r.URL.Query().Get("id")) }

// clientAddress returns the IP address of a connection.
func clientAddress(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}

// authorize calls Options.Authorize. If that returns an error, authorize sends status 403 and reports
// false.
func (h *handler) authorize(w http.ResponseWriter, r *http.Request, workflowID string) bool {
	if h.allowed(r, workflowID) {
		return true
	}
	sendError(w, http.StatusForbidden, "not allowed")
	return false
}

func (h *handler) allowed(r *http.Request, workflowID string) bool {
	return h.options.Authorize == nil || h.options.Authorize(r, workflowID) == nil
}

// retryAfter is the Retry-After header of refused requests, in seconds.
const retryAfter = "5"

// sendError sends an error as JSON.
func sendError(w http.ResponseWriter, status int, text string) {
	if status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", retryAfter)
	}
	sendJSON(w, status, map[string]string{"error": text})
}

// sendHubError sends an error of the hub.
func sendHubError(w http.ResponseWriter, err error) {
	status, text := explain(err)
	sendError(w, status, text)
}

// explain returns the HTTP status and the text for an error of the hub.
func explain(err error) (status int, text string) {
	switch {
	case errors.Is(err, notifier.ErrInvalidOptions):
		return http.StatusBadRequest, err.Error()
	case errors.Is(err, notifier.ErrUnavailable):
		return http.StatusServiceUnavailable, "Redis is away"
	case errors.Is(err, notifier.ErrClosed):
		return http.StatusServiceUnavailable, "this server is stopping"
	}
	// Such as a missing permission. The error may name keys, so do not send it.
	return http.StatusBadGateway, "Redis refuses the question; temporal-redis doctor tells why"
}

func sendJSON(w http.ResponseWriter, status int, answer any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(answer) // the client may have gone
}
