package accounts

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
)

// This file has the helpers for sending a request again. They make the request's body readable twice, and keep a
// rejection readable while the request waits.

func hasBody(r *http.Request) bool { return r.Body != nil && r.Body != http.NoBody }

func canRewind(r *http.Request) bool { return !hasBody(r) || r.GetBody != nil }

func closeBody(r *http.Request) {
	if r.Body != nil {
		_ = r.Body.Close()
	}
}

// isIdempotent reports whether a request's method or idempotency key shows that executing it twice does no harm.
func isIdempotent(r *http.Request) bool {
	switch cmp.Or(r.Method, http.MethodGet) {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPut, http.MethodDelete:
		return true
	}
	return r.Header.Get("Idempotency-Key") != "" || r.Header.Get("X-Idempotency-Key") != ""
}

// maxBufferedBytes is the largest request body that is copied into memory, so that the request can be sent again.
const maxBufferedBytes = 1 << 20

// buffered makes a request without GetBody repeatable, by reading its body into memory. The AWS SDK, for example, sets
// no GetBody. A request whose body is large, or of unknown length, is returned unchanged.
func buffered(r *http.Request) (*http.Request, error) {
	if canRewind(r) || r.ContentLength <= 0 || r.ContentLength > maxBufferedBytes {
		return r, nil
	}
	// Reading from a pipe can block, so close the body if the request is canceled.
	stop := context.AfterFunc(r.Context(), func() { closeBody(r) })
	// Read one byte more than ContentLength, so that Transport.Base still notices a body that is longer than declared.
	whole, err := io.ReadAll(io.LimitReader(r.Body, r.ContentLength+1))
	if isOpen := stop(); isOpen {
		closeBody(r)
	}
	if err != nil {
		return nil, fmt.Errorf("temporalredis: read the body of the request: %w", cmp.Or(r.Context().Err(), err))
	}
	copied := *r
	copied.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(whole)), nil }
	copied.Body, _ = copied.GetBody()
	return &copied, nil
}

// rewind returns a copy of a request that was already sent, with a fresh body, so that it can be sent again.
func rewind(r *http.Request) (again *http.Request, err error) {
	again = r.Clone(r.Context())
	if hasBody(r) {
		again.Body, err = r.GetBody()
	}
	return again, err
}

// keep reads the body of a rejection into memory, and returns the bytes. The response stays readable. Reading the body
// frees the connection while the request waits, and lets the caller read the rejection after the request's context has
// ended. keep reads at most 64 KiB, and closes a body that stalls for 5 s.
func keep(response *http.Response) []byte {
	const longest, slowest = 64 << 10, 5 * time.Second
	if response.Body == nil { // Fake transports in tests may return a response without a body.
		response.Body = http.NoBody
	}
	body := response.Body
	cutOff := time.AfterFunc(slowest, func() { _ = body.Close() })
	var kept bytes.Buffer
	_, err := io.CopyN(&kept, body, longest)
	cutOff.Stop()
	if err == io.EOF { //nolint:errorlint // Readers return io.EOF unwrapped.
		_ = body.Close()
		response.Body = io.NopCloser(&kept)
		return kept.Bytes()
	}
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&kept, body), body}
	return kept.Bytes()
}

// discard closes the body of a response that will not be returned to the caller. The response may be nil.
func discard(response *http.Response) {
	if response != nil && response.Body != nil {
		_ = response.Body.Close()
	}
}
