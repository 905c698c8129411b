package mockprovider

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// endpoint is the HTTP side of a Provider.
type endpoint struct{ *Provider }

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	response, err := e.respond(r)
	if err != nil {
		return // the client has left
	}
	defer response.Body.Close()
	maps.Copy(w.Header(), response.Header)
	w.WriteHeader(response.StatusCode)
	_ = http.NewResponseController(w).Flush() // fails only if the client has left
	_, _ = io.Copy(w, response.Body)
}

func (e endpoint) respond(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	var body requestBody
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil || e.cost(body.Mock) > float64(e.account.Tokens) {
		return newResponse(http.StatusBadRequest, http.Header{}, "the body is no Request, or exceeds the tokens of a minute"), nil
	}
	call := body.Mock
	status, retryAfter := e.admit(call)
	header := e.limitHeaders()
	switch {
	case status != http.StatusOK:
		e.setRetryAfter(header, retryAfter)
		return newResponse(status, header, "rejected"), nil
	case call.IsStream:
		response := newResponse(status, header, "")
		stream, end := io.Pipe()
		go func() { end.CloseWithError(e.generate(r.Context(), call)) }()
		response.Body = stream
		return response, nil
	}
	if err := e.generate(r.Context(), call); err != nil {
		return nil, err
	}
	if !e.account.IsEarly {
		header = e.limitHeaders()
	}
	return newResponse(status, header, "done"), nil
}

func (e endpoint) setRetryAfter(h http.Header, d time.Duration) {
	if d == 0 || e.account.IsSilent {
		return
	}
	h.Set("Retry-After", strconv.Itoa(int(math.Ceil(d.Seconds()))))
	if e.account.Rules == OpenAI || e.account.Rules == Azure {
		h.Set("Retry-After-Ms", strconv.FormatInt(d.Milliseconds()+1, 10))
	}
}

// generate takes as long as a model would.
func (e endpoint) generate(ctx context.Context, call Request) error {
	defer e.finish()
	left, step := call.Output, 100
	if e.account.Rules == Plain {
		left, step = call.Tokens, call.Tokens
	}
	for ; left > 0; left -= step {
		tokens := min(left, step)
		select {
		case <-time.After(time.Duration(tokens) * e.account.PerToken):
			e.produce(tokens)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func newResponse(status int, h http.Header, body string) *http.Response {
	return &http.Response{StatusCode: status, Header: h, Body: io.NopCloser(strings.NewReader(body))}
}
