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
		grant, err := account.admit(request, turn, caller, giveUp)
		switch {
		case rejection != nil:
			err = cmp.Or(err, request.Context().Err()) // the last heartbeat of the wait may have canceled it
			if err == nil {
				request, err = rewind(request) // only now, since Base may still have been reading the same reader
			}
			if err != nil {
				return rejection, nil // the provider's own words help more
			}
			_ = rejection.Body.Close()
		case err != nil:
			closeBody(request)
			return nil, err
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
		canRewind := !hasBody(request) || request.GetBody != nil
		if !canRewind || correction.pause >= time.Until(giveUp) {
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

// rewind returns a request that was sent, ready to be sent again.
func rewind(request *http.Request) (again *http.Request, err error) {
	again = request.Clone(request.Context())
	if hasBody(request) {
		again.Body, err = request.GetBody()
	}
	return again, err
}

// keep reads the body of a rejection into memory. That frees its connection during the wait, and lets the caller read it
// after the request's context has ended. The rest of a long body stays unread, and one that stalls is cut off.
func keep(response *http.Response) *http.Response {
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
		return response
	}
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&kept, body), body}
	return response
}
