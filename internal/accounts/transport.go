package accounts

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"
)

const defaultMaxWait = 5 * time.Minute

// Transport is the implementation of temporalredis.Transport, whose comment documents the fields and the behavior.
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
	ctx := request.Context()
	isReentry := ctx.Value(defaultKey{}) != nil
	switch {
	case t.Base != nil:
	case isReentry:
		t.Base = initialDefault
	default:
		t.Base = defaultBase{}
	}

	caller, isInActivity := ctx.Value(callerKey{}).(Caller)
	switch {
	case isReentry, request.URL == nil:
	case isInActivity:
		return t.send(request, caller)
	case ctx.Value(unlimitedKey{}) == nil:
		unlimited.warn(request.URL.Host)
	}
	return t.Base.RoundTrip(request)
}

// CloseIdleConnections closes the idle connections of Base, if Base has a method for that.
func (t Transport) CloseIdleConnections() {
	base := t.Base
	if base == nil {
		// http.DefaultTransport is used only if it is a plain http.Transport. Any other value may wrap this Transport,
		// which would cause an endless recursion.
		base = initialDefault
		if plain, isPlain := http.DefaultTransport.(*http.Transport); isPlain {
			base = plain
		}
	}
	(&http.Client{Transport: base}).CloseIdleConnections()
}

func (t Transport) send(request *http.Request, caller Caller) (*http.Response, error) {
	arrived := time.Now()
	var owner string
	if t.Account != nil {
		owner = t.Account(request)
	}
	request, err := buffered(request)
	if err != nil {
		return nil, err
	}
	c := newCall(t, request, describe(request, owner), caller, arrived)
	defer c.end()
	return c.sendUntilAccepted()
}

// initialDefault is the value of http.DefaultTransport at the start of the program, before the program can have
// replaced it with a Transport.
var initialDefault = http.DefaultTransport

// defaultKey marks the context of a request that a Transport has passed to http.DefaultTransport. If the request comes
// back to a Transport, the mark prevents an endless recursion.
type defaultKey struct{}

// defaultBase is used if Transport.Base is nil. It sends requests through the current http.DefaultTransport, which may
// itself be a Transport, or wrap one.
type defaultBase struct{}

func (defaultBase) RoundTrip(request *http.Request) (*http.Response, error) {
	base := http.DefaultTransport
	if _, isPlain := base.(*http.Transport); !isPlain {
		request = request.WithContext(context.WithValue(request.Context(), defaultKey{}, true))
	}
	return base.RoundTrip(request)
}
