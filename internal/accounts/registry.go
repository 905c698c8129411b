package accounts

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Registry has the accounts that one process uses. It has neither goroutines nor requests to Redis while they are
// idle. It is safe for concurrent use.
type Registry struct {
	store   store
	process string // unique
	log     *slog.Logger
	tracer  trace.Tracer
	metrics *metrics

	isFailing atomic.Bool   // the last request to Redis failed or was slow, so only the background tries it
	retrying  chan struct{} // has one element during the interval before a retry
	warned    sync.Once
	closing   chan struct{}
	running   sync.WaitGroup

	mu       sync.Mutex
	accounts map[string]*account // by id
	sweeper  *time.Timer         // nil while there are no accounts
	isClosed bool
}

// NewRegistry returns a Registry without accounts. Close it after use.
func NewRegistry(client redis.UniversalClient, space keys.Space, t *telemetry.Telemetry) *Registry {
	r := newRegistry(redisStore{client: client, space: space}, t)
	unlimited.register(r)
	return r
}

func newRegistry(s store, t *telemetry.Telemetry) *Registry {
	return &Registry{
		store:    s,
		process:  rand.Text()[:12],
		log:      t.Log,
		tracer:   t.Tracer,
		metrics:  &metrics{all: t.Metrics, hosts: make(map[string]bool)},
		retrying: make(chan struct{}, 1),
		closing:  make(chan struct{}),
		accounts: make(map[string]*account),
	}
}

// Close waits until Redis has the last corrections, or has failed. Requests after it use this process's copy.
func (r *Registry) Close(ctx context.Context) error {
	unlimited.unregister(r)
	r.mu.Lock()
	if !r.isClosed {
		r.isClosed = true
		close(r.closing)
	}
	if r.sweeper != nil {
		r.sweeper.Stop()
	}
	r.mu.Unlock()

	done := make(chan struct{})
	go func() {
		r.running.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("accounts: close: %w", context.Cause(ctx))
	}
}

// use returns an account, and keeps it until done is called.
func (r *Registry) use(k key) (_ *account, done func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.accounts[k.id]
	if a == nil {
		a = &account{key: k, replica: newReplica(r, k)}
		r.accounts[k.id] = a
	}
	a.users++
	r.scheduleSweep()
	return a, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		a.users--
		a.usedAt = time.Now()
	}
}

// scheduleSweep arranges that idle accounts are forgotten. The caller holds the mutex.
func (r *Registry) scheduleSweep() {
	if r.sweeper != nil || r.isClosed || len(r.accounts) == 0 {
		return
	}
	r.sweeper = time.AfterFunc(idleTTL/2, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		maps.DeleteFunc(r.accounts, func(_ string, a *account) bool { return a.users == 0 && time.Since(a.usedAt) >= idleTTL })
		r.sweeper = nil
		r.scheduleSweep()
	})
}

// start runs work with Redis in a goroutine, and reports whether it does: not after Close.
func (r *Registry) start(work func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isClosed {
		r.running.Go(work)
	}
	return !r.isClosed
}

func (r *Registry) isClosing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isClosed
}

// sleep returns false if the Registry is closed before the time has passed. wake ends it early, and may be nil.
func (r *Registry) sleep(d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
		return true
	case <-wake:
		return true
	case <-r.closing:
		return false
	}
}

// awaitRetry returns when a write that has failed may be tried again, and false after Close. While Redis fails, that is
// one write a second, however many accounts there are.
func (r *Registry) awaitRetry() bool {
	r.retrying <- struct{}{}
	defer func() { <-r.retrying }()
	return !r.isFailing.Load() || r.sleep(time.Second, nil)
}

// note records the outcome of a request to Redis. The health monitor logs outages.
func (r *Registry) note(err error) {
	r.isFailing.Store(err != nil)
	if err == nil || errors.Is(err, rediserr.ErrUnavailable) || errors.Is(err, rediserr.ErrClosed) || rediserr.IsShutOut(err) {
		return
	}
	r.warned.Do(func() {
		r.log.Warn("this worker shares nothing about the limits of HTTP APIs with the others; "+
			"allow its Redis user EVAL, EVALSHA, TIME, GET and SET", "error", err)
	})
}
