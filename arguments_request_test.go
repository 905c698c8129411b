package temporalredis_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"weak"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// request lends its memory to calls, as a request does in Fiber. It has a Redis of its own, on which commands without
// the request's context wait for the end of the request. So background work still has its arguments when end looks.
type request struct {
	t      *testing.T
	ctx    context.Context
	server *miniredis.Miniredis
	client *redis.Client
	isDown atomic.Bool // commands with the request's context fail

	ended            chan struct{}
	resumeBackground func() // closes ended

	lent    map[weak.Pointer[byte]]string // for each buffer, the line that has borrowed it
	results []any
}

func newRequest(t *testing.T) *request {
	r := &request{t: t, server: miniredis.RunT(t), ended: make(chan struct{}), lent: make(map[weak.Pointer[byte]]string)}
	r.ctx = context.WithValue(t.Context(), r, true)
	r.resumeBackground = sync.OnceFunc(func() { close(r.ended) })
	r.client = redis.NewClient(&redis.Options{Addr: r.server.Addr(), ContextTimeoutEnabled: true})
	t.Cleanup(func() { _ = r.client.Close() })
	r.client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if ctx.Value(r) == nil {
			<-r.ended
		} else if r.isDown.Load() {
			return io.ErrUnexpectedEOF
		}
		return send(ctx, cmds)
	}))
	return r
}

func (r *request) text(text string) string {
	reused, _ := r.lend(text)
	return reused
}

func (r *request) bytes(text string) []byte {
	_, buffer := r.lend(text)
	return buffer
}

func (r *request) lend(text string) (reused string, buffer []byte) {
	reused, buffer = testinfra.ReusedString(text)
	_, _, line, _ := runtime.Caller(2)
	r.lent[weak.Make(&buffer[0])] = fmt.Sprintf("%q in line %d", text, line)
	return reused, buffer
}

// keep keeps results that a program may use after its request, such as a lease.
func (r *request) keep(results ...any) { r.results = append(r.results, results...) }

// end fails the test unless the garbage collector can free all buffers of the request. Then it closes the tested objects.
func (r *request) end(tested ...io.Closer) {
	defer func() {
		r.resumeBackground()
		for _, object := range tested {
			testinfra.Must(r.t, object.Close())
		}
	}()
	testinfra.Eventually(r.t, "no argument is in use", func() bool {
		runtime.GC()
		maps.DeleteFunc(r.lent, func(buffer weak.Pointer[byte], _ string) bool { return buffer.Value() == nil })
		return len(r.lent) == 0
	}, func() string { return fmt.Sprint("still in use: ", slices.Sorted(maps.Values(r.lent))) })
}

func (r *request) wantError(got, want error) {
	r.t.Helper()
	if !errors.Is(got, want) {
		r.t.Errorf("got the error %v; want %v", got, want)
	}
}

// closerOf adapts a Close method that takes a context.
type closerOf func(context.Context) error

func (c closerOf) Close() error { return c(context.Background()) }

// must returns the result of a call that has to succeed.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}
