package accounts

import (
	"cmp"
	"context"
	"fmt"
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

// CloseIdleConnections closes those of Base, if it has that method.
func (t Transport) CloseIdleConnections() {
	base := t.Base
	if base == nil {
		base = initialDefault // any other kind of default may lead back to this Transport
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

// initialDefault is http.DefaultTransport before the program can have put a Transport there.
var initialDefault = http.DefaultTransport

// defaultKey marks the context of a request that a Transport has passed to http.DefaultTransport.
type defaultKey struct{}

// defaultBase is http.DefaultTransport, which may itself be a Transport, or wrap one.
type defaultBase struct{}

func (defaultBase) RoundTrip(request *http.Request) (*http.Response, error) {
	base := http.DefaultTransport
	if _, isPlain := base.(*http.Transport); !isPlain {
		request = request.WithContext(context.WithValue(request.Context(), defaultKey{}, true))
	}
	return base.RoundTrip(request)
}
