package accounts

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"time"
)

const defaultMaxWait = 5 * time.Minute

// Transport is temporalredis.Transport, which documents it.
type Transport struct {
	Base    http.RoundTripper
	MaxWait time.Duration
	Account func(*http.Request) string
}

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	if t.MaxWait < 0 {
		closeBody(request)
		return nil, fmt.Errorf("temporalredis: Transport.MaxWait is %v; use a positive duration, or 0 for %v", t.MaxWait, defaultMaxWait)
	}
	t.MaxWait = cmp.Or(t.MaxWait, defaultMaxWait)
	if t.Base == nil {
		t.Base = http.DefaultTransport
	}
	caller, isInActivity := request.Context().Value(callerKey{}).(Caller)
	if !isInActivity || request.URL == nil {
		return t.Base.RoundTrip(request)
	}
	return t.sendUntilAccepted(request, caller)
}

// sendUntilAccepted sends a request in its turn, and again after each rejection.
func (t Transport) sendUntilAccepted(request *http.Request, caller Caller) (*http.Response, error) {
	var owner string
	if t.Account != nil {
		owner = t.Account(request)
	}
	key, estimate := describe(request, owner)
	registry := caller.Accounts()
	account, done := registry.use(key)
	defer done()
	turn := &ticket{priority: caller.Priority(), arrived: time.Now(), cost: estimate, wake: make(chan struct{}, 1)}
	giveUp := turn.arrived.Add(t.MaxWait)

	var rejection *http.Response // the last
	for {
		grant, err := account.admit(request.Context(), turn, caller, giveUp)
		if err != nil {
			closeBody(request)
			if rejection != nil {
				return rejection, nil
			}
			return nil, err
		}
		if rejection != nil {
			_ = rejection.Body.Close()
		}

		registry.metrics.sent(key.host)
		response, err := t.Base.RoundTrip(request)
		if err != nil {
			return nil, err
		}
		correction := newCorrection(grant, response, t.MaxWait)
		account.correct(correction)
		if !correction.isRejection() {
			return response, nil
		}

		registry.metrics.rejected(key.host, response.StatusCode)
		if correction.pause >= time.Until(giveUp) {
			return response, nil
		}
		if request = rewind(request); request == nil {
			return response, nil
		}
		rejection = keep(response)
	}
}

func closeBody(request *http.Request) {
	if request.Body != nil {
		_ = request.Body.Close()
	}
}

// rewind returns a request that was sent, ready to be sent again, or nil if its body cannot be read again.
func rewind(request *http.Request) *http.Request {
	if !hasBody(request) {
		return request
	}
	if request.GetBody == nil {
		return nil
	}
	body, err := request.GetBody()
	if err != nil {
		return nil
	}
	again := request.Clone(request.Context())
	again.Body = body
	return again
}

// keep reads the body of a rejection into memory. That frees its connection during the wait, and lets the caller read it
// after the request's context has ended. The rest of a long body stays unread.
func keep(response *http.Response) *http.Response {
	const longest = 64 << 10
	if response.Body == nil { // test doubles leave it out
		response.Body = http.NoBody
	}
	var kept bytes.Buffer
	if _, err := io.CopyN(&kept, response.Body, longest); err == io.EOF { //nolint:errorlint // readers return it unwrapped
		_ = response.Body.Close()
		response.Body = io.NopCloser(&kept)
		return response
	}
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&kept, response.Body), response.Body}
	return response
}
