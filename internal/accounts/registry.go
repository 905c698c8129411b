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

// Registry holds the accounts that one process uses. While the accounts are idle, it runs no goroutines, and sends
// nothing to Redis. It is safe for concurrent use.
type Registry struct {
	store   store
	process string // process is a random id that identifies this process in the shared states.
	log     *slog.Logger
	tracer  trace.Tracer
	metrics *metrics

	// isFailing means that the last command to Redis has failed or timed out. Requests are then limited by the
	// in-memory copies of the accounts' states, and only background writes try Redis.
	isFailing atomic.Bool
	// retrying is a semaphore that lets only one failed write at a time wait for its retry.
	retrying chan struct{}
	warned   sync.Once
	closing  chan struct{}
	running  sync.WaitGroup

	mu       sync.Mutex
	accounts map[string]*account // The keys are the ids of the accounts.
	sweeper  *time.Timer         // sweeper removes idle accounts. It is nil while there are no accounts.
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

// Close waits until the pending updates of the accounts are written to Redis, or their writes have failed. Requests
// that are sent after Close are still limited, but only by the state in this process's memory.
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

// use returns the account with the key k, and creates it if needed. The registry keeps the account at least until done
// is called.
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

// scheduleSweep starts a timer that removes the accounts which have been unused for idleTTL. The caller holds the
// mutex.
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

// start runs work in a goroutine that Close waits for. After Close, start runs nothing, and returns false.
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

// sleep waits for the duration d, or until wake has an element. wake may be nil. sleep returns false if the Registry is
// closed first.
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

// awaitRetry waits until a failed write to Redis may be retried. It returns false if the Registry is closed during the
// wait. While Redis fails, the process retries one write a second, however many accounts it has.
func (r *Registry) awaitRetry() bool {
	r.retrying <- struct{}{}
	defer func() { <-r.retrying }()
	return !r.isFailing.Load() || r.sleep(time.Second, nil)
}

// note records whether a command to Redis has succeeded. It warns once of an error that is not an outage, such as a
// missing permission. Outages are logged by the health monitor instead.
func (r *Registry) note(err error) {
	r.isFailing.Store(err != nil)
	if err == nil || errors.Is(err, rediserr.ErrUnavailable) || errors.Is(err, rediserr.ErrClosed) || rediserr.IsShutOut(err) {
		return
	}
	r.warned.Do(func() {
		r.log.Warn("this worker cannot share the rate limits of HTTP APIs through Redis, and uses its own copy; "+
			"if the error is a denied permission, allow its Redis user EVAL, EVALSHA, TIME, GET and SET", "error", err)
	})
}
