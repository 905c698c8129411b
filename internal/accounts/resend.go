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

// This file has what it takes to send a request again: a body that can be read twice, and a rejection that waits.

func hasBody(r *http.Request) bool { return r.Body != nil && r.Body != http.NoBody }

func canRewind(r *http.Request) bool { return !hasBody(r) || r.GetBody != nil }

func closeBody(r *http.Request) {
	if r.Body != nil {
		_ = r.Body.Close()
	}
}

// isIdempotent reports whether a request says that it does no harm to execute it twice.
func isIdempotent(r *http.Request) bool {
	switch cmp.Or(r.Method, http.MethodGet) {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPut, http.MethodDelete:
		return true
	}
	return r.Header.Get("Idempotency-Key") != "" || r.Header.Get("X-Idempotency-Key") != ""
}

// maxBufferedBytes bounds the body of a request that is held in memory.
const maxBufferedBytes = 1 << 20

// buffered returns a request that has a GetBody, if its body is known to be small. The AWS SDK sets none.
func buffered(r *http.Request) (*http.Request, error) {
	if canRewind(r) || r.ContentLength <= 0 || r.ContentLength > maxBufferedBytes {
		return r, nil
	}
	stop := context.AfterFunc(r.Context(), func() { closeBody(r) }) // a pipe may block
	// With one byte too many, Base still notices a wrong ContentLength.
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

// rewind returns a request that was sent, ready to be sent again.
func rewind(r *http.Request) (again *http.Request, err error) {
	again = r.Clone(r.Context())
	if hasBody(r) {
		again.Body, err = r.GetBody()
	}
	return again, err
}

// keep reads the body of a rejection into memory, and returns it. That frees its connection during the wait, and lets
// the caller read it after the request's context has ended. The rest of a long body stays unread, and one that stalls
// is cut off.
func keep(response *http.Response) []byte {
	const longest, slowest = 64 << 10, 5 * time.Second
	if response.Body == nil { // test doubles leave it out
		response.Body = http.NoBody
	}
	body := response.Body
	cutOff := time.AfterFunc(slowest, func() { _ = body.Close() })
	var kept bytes.Buffer
	_, err := io.CopyN(&kept, body, longest)
	cutOff.Stop()
	if err == io.EOF { //nolint:errorlint // readers return it unwrapped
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

// discard closes a response, which may be nil.
func discard(response *http.Response) {
	if response != nil && response.Body != nil {
		_ = response.Body.Close()
	}
}
