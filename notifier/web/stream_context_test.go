package web

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// forgetfulContext is like the context of fasthttp after a shutdown: the channel that Done has returned is closed, but Err
// returns nil.
type forgetfulContext struct {
	context.Context
	done chan struct{}
}

func (c forgetfulContext) Done() <-chan struct{} { return c.done }

// flushSignal is a response that reports its first flush.
type flushSignal struct {
	http.ResponseWriter
	flushed func()
}

func (f flushSignal) Flush() { f.flushed() }

// Without streamContext, package context panics, which ends the process.
func TestStream_ends_when_fasthttp_has_shut_down(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/live/events?id=w", "/live/rows?id=w"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			f := start(t, Options{})
			f.publish("w", running)
			server := forgetfulContext{Context: context.Background(), done: make(chan struct{})}
			begun, flushed := context.WithCancel(t.Context())
			served, returned := context.WithCancel(t.Context())
			go func() {
				defer returned()
				f.handler.ServeHTTP(flushSignal{httptest.NewRecorder(), flushed}, httptest.NewRequestWithContext(server, http.MethodGet, path, nil))
			}()
			testinfra.Eventually(t, "the stream has begun", func() bool { return begun.Err() != nil })

			close(server.done)

			testinfra.Eventually(t, "the handler has returned", func() bool { return served.Err() != nil })
		})
	}
}

func TestStreamContext_has_the_error_of_its_request(t *testing.T) {
	t.Parallel()
	expired, cancel := context.WithDeadline(t.Context(), time.Time{})
	defer cancel()
	for _, ctx := range []context.Context{t.Context(), expired} {
		got := streamContextOf(httptest.NewRequestWithContext(ctx, http.MethodGet, "/events", nil)).Err()
		if !errors.Is(got, ctx.Err()) {
			t.Errorf("got %v; want %v", got, ctx.Err())
		}
	}
}
