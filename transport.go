package temporalredis

import (
	"net/http"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts"
)

// Transport is an [http.RoundTripper] that keeps the requests of all workers within what an HTTP API
// or a model provider allows. You do not configure the limits: it learns the limits of each account
// from the response headers, or else from rejections, and shares them in Redis. An account is a host,
// a credential and, for model calls, a model.
//
//	httpClient := &http.Client{Transport: &temporalredis.Transport{}}
//	api := anthropic.NewClient(option.WithHTTPClient(httpClient), option.WithMaxRetries(0))
//
// A request waits until its account has room. A rejection is a 429, 503 or 529, or a 403 that reports
// a rate limit. The rejected request waits, and is retried in the same attempt. After a 503, that
// happens only for idempotent requests and model calls. Other requests continue, unless there is
// evidence of a limit or an outage: then the account slows down or pauses on all workers.
//
// Waiting sends heartbeats, and uses none of the activity's start-to-close timeout. It counts against
// schedule-to-close, and against [http.Client.Timeout]. A wait ends when the request's context is
// done, or after MaxWait. If the worker stops, the wait ends after a third of WorkerStopTimeout, or
// after 10 s if that is sooner. A request that was rejected then gets the last response, and one that
// was never sent gets an error.
//
// A Redis outage never makes a request fail: each process continues with its own copy of the limits.
//
// Give each request the context of its activity. Other requests, and those in a test environment,
// go straight to Base. The zero value is ready to use, and safe for concurrent use.
type Transport struct {
	// Base sends the requests. It should not retry, since that hides rejections. Defaults
	// to [http.DefaultTransport].
	Base http.RoundTripper
	// MaxWait is the longest that a request may wait in total. If the provider asks for a longer wait
	// than is left, your code gets its response immediately. Defaults to 5 minutes.
	MaxWait time.Duration
	// Account returns a name that identifies the request's account in place of its credential. Use it for
	// credentials that rotate or are in the path, for signed links, for several keys that share their
	// limits, or to separate the limits of one key. Hosts and models stay separate. It must not read the
	// body. If it returns "", the credential is used. Defaults to the credential.
	Account func(*http.Request) string
}

// RoundTrip waits for the rate limit, sends the request, and retries it after each rejection.
func (t *Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	return accounts.Transport(*t).RoundTrip(request)
}

// CloseIdleConnections closes the idle connections of Base, if it has that method.
// [http.Client.CloseIdleConnections] calls it.
func (t *Transport) CloseIdleConnections() { accounts.Transport(*t).CloseIdleConnections() }
