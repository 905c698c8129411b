package web

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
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
	compressed atomic.Int32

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
		s.of[client]--
		if s.of[client] == 0 {
			delete(s.of, client)
		}
	}, 0, nil
}

// stream is the connection to one client.
type stream struct {
	w        http.ResponseWriter
	response *http.ResponseController
	timeout  time.Duration // of one write
	begun    bool          // there is a response
	zipped   *gzip.Writer  // nil if it is not compressed
}

// openStream returns the stream of a request, and a function that ends it. If there are too many, it sends an error
// and returns a nil stream.
func (h *handler) openStream(w http.ResponseWriter, r *http.Request) (s *stream, end func()) {
	end, status, err := h.streams.open(h.options.Client(r), &h.options)
	if err != nil {
		sendError(w, status, err.Error())
		return nil, nil
	}
	return &stream{w: w, response: http.NewResponseController(w), timeout: h.options.writeTimeout}, end
}

// maxCompressed is the number of streams that are compressed at the same time. Each needs about 1 MB for it.
const maxCompressed = 32

// compress compresses a stream that has not begun, if the client accepts that. It returns a function to call at its end.
func (h *handler) compress(s *stream, r *http.Request) (end func()) {
	open := h.streams.compressed.Add(1)
	if open > maxCompressed || !acceptsGzip(r) {
		h.streams.compressed.Add(-1)
		return func() {}
	}
	s.zipped = gzip.NewWriter(s.w)
	return func() { h.streams.compressed.Add(-1) }
}

func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(coding) == "gzip" {
			return true
		}
	}
	return false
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
		if s.zipped != nil {
			s.w.Header().Set("Content-Encoding", "gzip")
		}
		if err := s.response.Flush(); err != nil {
			s.w.Header().Del("Content-Encoding")
			sendError(s.w, http.StatusInternalServerError, "a middleware of this server hides http.Flusher; event streams need it")
			return err
		}
	}
	if err := s.writeBody(text); err != nil {
		return err
	}
	return s.response.Flush()
}

func (s *stream) writeBody(text string) error {
	if s.zipped == nil {
		_, err := io.WriteString(s.w, text)
		return err
	}
	if _, err := io.WriteString(s.zipped, text); err != nil {
		return err
	}
	return s.zipped.Flush()
}
