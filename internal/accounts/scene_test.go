package accounts

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// scene is the setup of a test: two workers, and a provider whose responses the test writes.
type scene struct {
	*testing.T
	redis     *memoryStore
	a, b      *process
	transport Transport
	start     time.Time

	mu      sync.Mutex
	respond func(n int) *http.Response // respond returns the response to the nth request, counted from 0.
	sent    []arrival
}

// arrival records a request that has reached the provider.
type arrival struct {
	at   time.Duration
	body string
}

func inScene(t *testing.T, test func(s *scene)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &scene{T: t, redis: newMemoryStore(), start: time.Now()}
		s.a, s.b = newProcess(t, s.redis), newProcess(t, s.redis)
		s.transport.Base = roundTripper(s.receive)
		s.script()
		test(s)
	})
}

func (s *scene) receive(r *http.Request) (*http.Response, error) {
	if r.Body == nil {
		r.Body = http.NoBody
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	s.mu.Lock()
	n, respond := len(s.sent), s.respond
	s.sent = append(s.sent, arrival{at: time.Since(s.start), body: string(body)})
	s.mu.Unlock()
	return respond(n), err
}

// reply describes a response: a status, and headers in the form "name: value".
type reply struct {
	status  int
	headers []string
}

func status(code int, headers ...string) reply { return reply{code, headers} }

// tokens returns a success that reports a bucket of 60,000 tokens a minute.
func tokens(remaining int) reply {
	return status(200, "x-ratelimit-limit-tokens: 60000", fmt.Sprint("x-ratelimit-remaining-tokens: ", remaining))
}

// exhausted returns a rejection whose headers report that no tokens remain. retryAfter is its Retry-After in seconds,
// and 0 means that it names no time.
func exhausted(code, retryAfter int, headers ...string) reply {
	return status(code, slices.Concat(tokens(0).headers, headers, []string{fmt.Sprint("Retry-After: ", retryAfter)})...)
}

func (r reply) response() *http.Response {
	h := http.Header{}
	for _, line := range r.headers {
		name, value, _ := strings.Cut(line, ": ")
		h.Set(name, value)
	}
	return &http.Response{StatusCode: r.status, Header: h, Body: io.NopCloser(strings.NewReader(fmt.Sprint("body of ", r.status)))}
}

// script sets the provider's first responses. All later responses are a 200 without headers.
func (s *scene) script(first ...reply) {
	s.respond = func(n int) *http.Response {
		if n < len(first) {
			return first[n].response()
		}
		return status(200).response()
	}
}

// request returns a model call that costs about this many tokens. Its body begins with the label, by which sentAt finds
// it.
func request(ctx context.Context, label string, tokens int) *http.Request {
	body := fmt.Sprintf(`{"label":%q,"text":%q,"model":"large"}`, label, strings.Repeat("the ", tokens))
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "https://api.example.com/v1/messages", strings.NewReader(body))
	r.Header.Set("X-Api-Key", "key")
	return r
}

// outcome sends a request through the transport, and returns the body of the response, or the error.
func (s *scene) outcome(r *http.Request) (string, error) {
	response, err := s.transport.RoundTrip(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

func (s *scene) want(r *http.Request, status int) {
	s.Helper()
	if got, err := s.outcome(r); got != fmt.Sprint("body of ", status) {
		s.Errorf("got %q, %v; want the body of a %d", got, err, status)
	}
}

// call sends a request of normal priority, and fails the test unless the request succeeds.
func (s *scene) call(p *process, label string, tokens int) {
	s.Helper()
	s.want(request(p.activity(s.Context(), normal), label, tokens), 200)
}

// settle waits until the processes have written their corrections to Redis.
func (s *scene) settle() { pass(50 * time.Millisecond) }

func (s *scene) arrivals() []arrival {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sent)
}

// sentAt returns when the request with a label last arrived at the provider.
func (s *scene) sentAt(label string) time.Duration {
	s.Helper()
	for _, a := range slices.Backward(s.arrivals()) {
		if strings.HasPrefix(a.body, fmt.Sprintf(`{"label":%q`, label)) {
			return a.at
		}
	}
	s.Fatalf("%s was not sent", label)
	return 0
}

func (s *scene) wantAbout(what string, got, want time.Duration) {
	s.Helper()
	if (got - want).Abs() > 400*time.Millisecond {
		s.Errorf("%s after %v; want about %v", what, got, want)
	}
}

// stored returns the state in Redis of the scene's only account.
func (s *scene) stored() *state {
	s.Helper()
	s.redis.mu.Lock()
	defer s.redis.mu.Unlock()
	if len(s.redis.values) != 1 {
		s.Fatalf("got %d accounts; want one", len(s.redis.values))
	}
	var only state
	for _, value := range s.redis.values {
		only = value.current()
	}
	return &only
}
