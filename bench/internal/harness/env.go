//go:build unix

package harness

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"os"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// Env is the environment of one row: its servers, directories and random numbers. Only one
// goroutine may use it.
type Env struct {
	key      string
	rounds   int
	quick    bool
	log      io.Writer // if nil, Logf prints nothing
	cleanups []func() error
}

// Rounds is the number of rounds to measure.
func (e *Env) Rounds() int { return e.Size(e.rounds, 2) }

// Size returns full, or the smaller of full and quick if Options.Quick is set.
func (e *Env) Size(full, quick int) int {
	if e.quick {
		return min(full, quick)
	}
	return full
}

// Rand returns a generator that gives the same numbers in each run.
func (e *Env) Rand() *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(e.key))
	return rand.New(rand.NewPCG(1, h.Sum64()))
}

// Logf prints a detail for which the table has no room.
func (e *Env) Logf(format string, args ...any) {
	if e.log != nil {
		_, _ = fmt.Fprintf(e.log, format+"\n", args...)
	}
}

// Cleanup registers f to be called when the environment closes. The functions are called in reverse order of
// registration.
func (e *Env) Cleanup(f func() error) { e.cleanups = append(e.cleanups, f) }

// OnClose is Cleanup for a function that cannot fail.
func (e *Env) OnClose(f func()) {
	e.Cleanup(func() error {
		f()
		return nil
	})
}

// Dir makes a directory and removes it when the environment closes.
func (e *Env) Dir() (string, error) {
	dir, err := os.MkdirTemp("", "bench-")
	if err != nil {
		return "", fmt.Errorf("make a directory: %w", err)
	}
	e.Cleanup(func() error { return os.RemoveAll(dir) })
	return dir, nil
}

// Redis starts a redis-server on loopback, without persistence unless an option sets it, and a
// client with a pool of this size.
func (e *Env) Redis(ctx context.Context, poolSize int, opts ...redistest.Option) (*redistest.Server, *redis.Client, error) {
	dir, err := e.Dir()
	if err != nil {
		return nil, nil, err
	}
	server, err := redistest.Run(ctx, dir, opts...)
	if err != nil {
		return nil, nil, err
	}
	e.OnClose(server.Close)
	options := server.Options()
	options.PoolSize = poolSize
	client := redis.NewClient(options)
	e.Cleanup(client.Close)
	return server, client, nil
}

// Scope runs f in an environment that closes when f returns. Several goroutines may call it.
func (e *Env) Scope(f func(*Env) error) (err error) {
	inner := &Env{key: e.key, rounds: e.rounds, quick: e.quick, log: e.log}
	defer func() { err = errors.Join(err, inner.close()) }()
	return f(inner)
}

func (e *Env) close() error {
	var errs []error
	for _, f := range slices.Backward(e.cleanups) {
		errs = append(errs, f())
	}
	e.cleanups = nil
	return errors.Join(errs...)
}
