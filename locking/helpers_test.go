package locking

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

const (
	noQuarantine  = -1
	testNamespace = "temporal-redis"
)

var (
	noLog = slog.New(slog.DiscardHandler)
	// noWait makes Acquire try once.
	noWait = WithWait(0)
	// aLock stands where other cases of a test have WithPlaces.
	aLock Option
)

// quiet returns opts with a namespace and a new metrics registry, and without a log.
func quiet(opts Options) Options {
	opts.Namespace = cmp.Or(opts.Namespace, testNamespace)
	opts.Registerer, opts.Logger = prometheus.NewRegistry(), noLog
	return opts
}

// dial returns a client that does not retry.
func dial(tb testing.TB, addr string) *redis.Client {
	tb.Helper()
	client := redis.NewClient(&redis.Options{Addr: addr, MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true})
	tb.Cleanup(func() { _ = client.Close() })
	return client
}

// closeLater closes m at the end of the test.
func closeLater(tb testing.TB, m *Manager) {
	tb.Helper()
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := m.Close(ctx); err != nil {
			tb.Error(err)
		}
	})
}

func acquire(t *testing.T, m *Manager, resource string, opts ...Option) *Lease {
	t.Helper()
	lease, err := m.Acquire(t.Context(), resource, opts...)
	must(t, err)
	return lease
}

func release(t *testing.T, lease *Lease) {
	t.Helper()
	must(t, lease.Release(t.Context()))
}

// acquireAsync acquires and releases a resource in the background. It sends the error, or nil.
func acquireAsync(ctx context.Context, m *Manager, resource string, opts ...Option) <-chan error {
	result := make(chan error, 1)
	go func() {
		lease, err := m.Acquire(ctx, resource, opts...)
		if err == nil {
			err = lease.Release(ctx)
		}
		result <- err
	}()
	return result
}

var must = testinfra.Must

// wantText fails the test unless the text of err contains want.
func wantText(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v; want %q in it", err, want)
	}
}

func wantErr(t *testing.T, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Fatalf("got error %v; want %v", err, target)
	}
}

// contentions returns how many acquisitions have found another holder.
func (m *Manager) contentions() int {
	return int(testutil.ToFloat64(m.telemetry.Metrics.LockContention))
}

// lostLeases returns how many leases were lost for a reason.
func (m *Manager) lostLeases(reason string) int {
	return int(testutil.ToFloat64(m.telemetry.Metrics.LockLost.WithLabelValues(reason)))
}
