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
//
// A Transport can be [http.DefaultTransport]. If the Base of another Transport then wraps that default, its requests
// are limited twice, so give that Base an [http.Transport] of its own.
//
// # Accounts
//
// Workers that share a Redis namespace share their accounts, even if they poll different task queues. An account is
// displayed as its host, its model or quota, and six characters of a hash. `temporal-redis limits` and the web UI
// list up to 200 accounts, with numbers of waiting requests that can be 4 s old.
//
// The credential is in the query parameter key, or in the headers Authorization, X-Api-Key, Api-Key, X-Goog-Api-Key,
// OpenAI-Organization, OpenAI-Project, Private-Token, X-Auth-Token, X-Auth-Key, Ocp-Apim-Subscription-Key,
// Stripe-Account or X-Shopify-Access-Token. In an AWS or OAuth 1 signature, only the key's id counts. If a request has
// none of these, the Transport uses the headers and parameters whose names look like credentials, such as token or
// appid. The signature of a signed URL can look like one too, so let Account return a constant for such URLs.
//
// The model is read from the path for Azure OpenAI, Gemini and Bedrock, and otherwise from the field model of the
// JSON body. Calls that only count tokens have a separate account.
//
// If responses name their quota, as GitHub's do, each quota of a credential is tracked separately. Slack, X and Okta
// do not name it, so a quota that is used up can delay or fail calls to other paths, unless Account separates the
// paths.
//
// # When a request is sent
//
// A request is sent when each limit that the provider reports has room for its estimated cost. The estimate is based on
// the size of the body, and on max_tokens if the provider counts that. The actual length of a reply is not predicted,
// so calls that stream long replies can still get a 429. A cached prompt is estimated in full, so calls may run one at
// a time if a prompt exceeds half of a minute's input limit.
//
// If a limit refills continuously, a tenth of it stays in reserve for wrong estimates and other programs, but at most
// the amount that refills in 6 s. Activities with priority 1 or 2 may use half of that reserve.
//
// A request that is close to its deadline moves behind the others of its priority, at the latest after half of its
// timeout. Otherwise a backlog would send each request just before it times out.
//
// After a second of waiting, the task's status is WAITING. Lowering or pausing a queue limit or WithLimit does not stop
// a waiting request, because its activity has already started. A cancellation does, but the worker learns of it only
// from a heartbeat, so set a HeartbeatTimeout. The activity is then reported as canceled, whatever error it returns.
//
// An access token or a signature can expire during a wait. So after a wait of over 2 s, your code normally gets a
// retryable error or the earlier rejection in place of a 401, or of a 403 for a signed AWS request. The retry can then
// use a new token.
//
// # Rejections
//
// A rejected request waits for its Retry-After, or for up to 8 s if there is none. If the response also names a later
// reset, Retry-After wins; but if the retry is rejected too, the account waits for the reset. Your code gets the
// rejection immediately in these cases:
//
//   - The status is 503, and the request is not safe to repeat, since a gateway may send a 503 after the work is
//     done. Idempotent methods, requests with an Idempotency-Key, and model calls are safe. A model call has a model
//     in its path, or has one in its body and a path that ends in /messages, /completions, /responses, /embeddings,
//     /api/chat or /api/generate.
//   - The response has "x-should-retry: false", or a Retry-After that exceeds the rest of MaxWait.
//   - The request's estimated cost exceeds the whole limit, and it was rejected twice.
//   - The request has no GetBody, and the length of its body is unknown or over 1 MiB. The Transport cannot send such
//     a body again, and does not read the model from it.
//
// The whole account backs off, so that all its requests wait, if a rejection shows that a limit or the account's credit
// is used up, or if many requests in a row are rejected. It slows down to about the accepted rate if over half of the
// recent requests were rejected. So a broken endpoint can delay other requests for minutes, if it gets most of them, or
// ten in a row. Give such an endpoint its own Account.
//
// If the account runs out of credit, requests wait for a top-up until MaxWait. The provider's error code, such as
// insufficient_quota, or PerDay for Gemini's daily quotas, appears in one warning, in the task's status, in the list of
// limits and in errors. Nothing else of a response's body is reported.
//
// If a rejection confirms that a quota will not reset within MaxWait, requests fail immediately. If the activity then
// returns a retryable error, the plugin delays its retry until the reset, by an hour at most, and not beyond
// schedule-to-close. It sets no delay for a local activity, for an error with its own NextRetryDelay, or if a later
// request of the attempt has succeeded.
//
// A client that simply retries can complete more calls than the Transport if over a third of the requests fail at
// random, or if an API allows only about one request a second and also has sporadic errors.
//
// # Providers
//
// The Transport parses all headers with "ratelimit" or "rate-limit" in their names, so it also works with services
// that are not listed here. It ignores limits in other units than requests and tokens, such as points, images or
// concurrent requests, and errors in the body of a 200. This is what it reads, according to the services'
// documentation and public recordings as of December 2026:
//
//	Anthropic               requests, input tokens and output tokens
//	OpenAI, Azure OpenAI    requests and tokens, also those of an OpenAI project
//	Groq, Together          requests and tokens
//	Mistral, Cerebras       requests and tokens, for each window
//	Fireworks               prompt tokens and generated tokens
//	LiteLLM                 requests and tokens
//	OpenRouter              X-RateLimit-* in the headers, but not in the body of an error
//	Gemini                  no limits; retryDelay in the body of a rejection
//	Bedrock, Stripe, Slack  no limits; Retry-After, if there is one
//	GitHub                  a window for each resource; a 403 without Retry-After from a secondary limit is returned
//	GitLab, Zendesk         a window of a minute
//	HubSpot                 a window of ten seconds, and one of a day
//	Shopify                 the bucket of the REST API, but not the points of GraphQL
//	Discord                 a window for each bucket; channels share it, unless Account separates them
//	Atlassian, Cloudflare   quotas of requests in the IETF's RateLimit headers, up to draft 12
//
// According to the same sources, model providers count these tokens for a call:
//
//	Anthropic     input, cache writes and output; neither cache reads nor max_tokens
//	OpenAI        the larger of the prompt and max_tokens (in recordings, only the prompt), even if it is rejected
//	Azure OpenAI  the prompt plus max_tokens
//	Gemini        the input
//	Bedrock       input plus max_tokens, corrected at the call's end; some models' output counts five times
//
// # Promises
//
//   - Sporadic 429s and 503s, and requests that are always rejected, do not slow down other requests, as long as
//     under a third of an account's requests are rejected. Retries count as requests, and many rejections in a row
//     still make the account back off.
//   - A worker sends its waiting requests by priority, and the oldest first within a priority. The exceptions are a
//     request that is close to its deadline, and a rejected request during its backoff.
//   - If an account reports its limits, a large request is not starved by small requests of the same priority on any
//     worker, until it is close to its deadline.
//   - Whatever the headers say, one response makes an account's requests wait or fail for MaxWait at most. Then another
//     request checks whether the limit still applies. An activity that has failed meanwhile may still be retried only
//     at the reset.
//   - The Transport puts no credential, prompt or query string into Redis, logs, errors, events, spans or metrics,
//     and of the path only the name of a model. But net/http adds the URL to each error, and the status event of a
//     failed activity has the beginning of its error, which may include what the provider quotes from the request.
//
//promise:sporadic-429s
//promise:requests-in-line
//promise:large-request-not-starved
//promise:headers-are-bounded
//promise:no-credential-stored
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
