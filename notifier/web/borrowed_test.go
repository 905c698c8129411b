package web

import (
	"bufio"
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
)

// borrowed is the response to a request whose memory the server reuses after the first flush, as Fiber does.
type borrowed struct {
	http.ResponseWriter
	isReused atomic.Bool
	query    []byte
}

func (b *borrowed) Flush() {
	b.isReused.Store(true)
	copy(b.query, strings.ReplaceAll(string(b.query), "acme", "bolt"))
	_ = http.NewResponseController(b.ResponseWriter).Flush()
}

// foreignContext hides that a request is from net/http.
type foreignContext struct {
	context.Context
	response *borrowed
}

func (c foreignContext) Value(key any) any {
	if key == (borrowedKey{}) {
		return c.response
	}
	return nil
}

type borrowedKey struct{}

// startBorrowing starts a handler for the tenant acme, on a server that reuses requests.
func startBorrowing(t *testing.T, options Options) *fixture {
	t.Helper()
	options.Authorize = func(r *http.Request, id string) error {
		if r.Context().Value(borrowedKey{}).(*borrowed).isReused.Load() {
			t.Errorf("Authorize is asked about %q with a request that was reused", id)
		}
		return onlyAcme(r, id)
	}
	f := start(t, options)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := &borrowed{ResponseWriter: w}
		r.URL.RawQuery, response.query = testinfra.ReusedString(r.URL.RawQuery + "&")
		f.handler.ServeHTTP(response, r.WithContext(foreignContext{r.Context(), response}))
	}))
	t.Cleanup(server.Close)
	f.url = server.URL + "/live"
	return f
}

// read opens a stream. The result reads on until a line has the text, or to the end if the text is "".
func (f *fixture) read(path string) (until func(text string) (lines string)) {
	f.t.Helper()
	response, err := (&http.Client{Timeout: 30 * time.Second}).Get(f.url + path)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { response.Body.Close() })
	scanner := bufio.NewScanner(response.Body)
	return func(text string) string {
		f.t.Helper()
		var lines strings.Builder
		for scanner.Scan() {
			lines.WriteString(scanner.Text() + "\n")
			if text != "" && strings.Contains(scanner.Text(), text) {
				return lines.String()
			}
		}
		if text != "" || scanner.Err() != nil {
			f.t.Fatalf("%s: got %s, %v; want %q", path, &lines, scanner.Err(), text)
		}
		return lines.String()
	}
}

func TestStreams_of_another_server_end_where_they_would_call_Authorize(t *testing.T) {
	t.Parallel()
	for path, lastLines := range map[string]string{"/events?id=acme/1": "", "/rows?workflow=acme/1": "event: reconnect\ndata: {}"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			f := startBorrowing(t, Options{})
			f.publish("acme/1", childOf("acme/parent"))
			f.statusOf("/workflows") // waits until the list is read
			first := f.read(path)
			first("acme/parent")

			f.publish("acme/1", waitingFor("pay", notifier.Wait{Lock: "till", WorkflowID: "acme/holder"}))
			if got := first(""); strings.TrimSpace(got) != lastLines {
				t.Errorf("got %q; want the stream to end with only %q", got, lastLines)
			}
			f.read(path)("acme/holder")
		})
	}
}

func TestStream_of_another_server_ends_when_its_permission_expires(t *testing.T) {
	t.Parallel()
	f := startBorrowing(t, Options{permissionTTL: 20 * time.Millisecond})
	if got := f.read("/rows")(""); !strings.Contains(got, "event: reconnect") {
		t.Errorf("got %q; want a request to reconnect", got)
	}
}
