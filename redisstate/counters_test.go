package redisstate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/outage"
)

func newCounters(t *testing.T, client redis.UniversalClient) *Counters {
	t.Helper()
	c, err := NewCounters(client, quiet())
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// Every third reply is lost. Redis executes each command, and some callers get an error.
func TestCounters_never_count_twice_when_replies_are_lost(t *testing.T) {
	t.Parallel()
	const callers, callsEach = 4, 30
	const calls = callers * callsEach
	for command, addOne := range map[string]func(*Counters) error{
		"hincrby":      func(c *Counters) error { return errorOf(c.Incr(t.Context(), "n", 1)) },
		"hincrbyfloat": func(c *Counters) error { return errorOf(c.AddGauge(t.Context(), "n", 1)) },
	} {
		server := newServer(t)
		dialer := &lossyDialer{drop: everyThird(command)}
		c := newCounters(t, dialer.newClient(t, server.Addr()))
		var unknown atomic.Int64
		var all sync.WaitGroup
		for range callers {
			all.Go(func() {
				for range callsEach {
					if err := addOne(c); err != nil {
						wantError(t, command, err, ErrOutcomeUnknown)
						wantError(t, command, err, ErrUnavailable)
						unknown.Add(1)
					}
				}
			})
		}
		all.Wait()

		now, err := newCounters(t, newClient(t, server)).Snapshot(t.Context())
		must(t, err)
		if got := now.Counters["n"] + int64(now.Gauges["n"]); got != calls {
			t.Errorf("%s: got %d; want %d", command, got, calls)
		}
		lost := dialer.lost.Load()
		if lost < calls/4 || lost >= calls {
			t.Errorf("%s: got %d lost replies; want about a third of %d", command, lost, calls)
		}
		if unknown.Load() != lost {
			t.Errorf("%s: got %d unknown outcomes; want one for each of %d lost replies", command, unknown.Load(), lost)
		}
	}
}

func TestCounters_distinguish_rejected_commands_from_unknown_outcomes(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	c := newCounters(t, newClient(t, server))
	if _, err := c.Incr(t.Context(), "a", 1); err != nil {
		t.Fatal(err)
	}
	server.SetError("OOM command not allowed when used memory > 'maxmemory'.")
	if _, err := c.Incr(t.Context(), "a", 1); !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("rejected: got %v; want only ErrUnavailable", err)
	}
	offline := newCounters(t, newClientAt(t, unusedAddress(t))) // a concurrent fork can keep a closed server's port open
	if _, err := offline.Incr(t.Context(), "a", 1); !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("no connection: got %v; want only ErrUnavailable", err)
	}
}

func TestCounters_reject_invalid_names_and_numbers(t *testing.T) {
	t.Parallel()
	c, ctx := newCounters(t, newClient(t, newServer(t))), t.Context()
	for _, name := range []string{"kept", "0_", strings.Repeat("a", 64)} {
		if _, err := c.Incr(ctx, name, 1); err != nil {
			t.Fatal(err)
		}
	}
	for _, bad := range []string{
		"", "A", "a-b", "a b", "a:b", "ä", "a\n", "a\x00", "\xff", "{a}", "*", strings.Repeat("a", 65), strings.Repeat("a", 100_000),
	} {
		for what, err := range map[string]error{
			"incr":   errorOf(c.Incr(ctx, bad, 1)),
			"add":    errorOf(c.AddGauge(ctx, bad, 1)),
			"set":    c.SetGauge(ctx, bad, 1),
			"delete": c.Delete(ctx, "kept", bad),
		} {
			wantError(t, fmt.Sprintf("%s %.20q", what, bad), err, ErrInvalidKey)
		}
	}
	for _, delta := range []int64{-1, math.MinInt64} {
		_, err := c.Incr(ctx, "kept", delta)
		wantError(t, fmt.Sprint(delta), err, ErrInvalidValue)
	}
	for _, v := range []float64{math.NaN(), math.Inf(1), math.Inf(-1)} {
		_, err := c.AddGauge(ctx, "g", v)
		wantError(t, fmt.Sprint("add ", v), err, ErrInvalidValue)
		wantError(t, fmt.Sprint("set ", v), c.SetGauge(ctx, "g", v), ErrInvalidValue)
	}
	if now, err := c.Snapshot(ctx); err != nil || len(now.Counters) != 3 || now.Counters["kept"] != 1 || len(now.Gauges) != 0 {
		t.Errorf("got %v, %v; want three counters and no gauge", now, err)
	}
}

func TestCounters_do_not_count_again_after_a_wait_for_an_outage(t *testing.T) {
	t.Parallel()
	dialer := &lossyDialer{drop: everyThird("hincrby")}
	c := newCounters(t, dialer.newClient(t, newServer(t).Addr()))
	ctx := outage.NewContext(t.Context(), func(context.Context, error) bool { return true })
	const calls = 3
	for range calls {
		if _, err := c.Incr(ctx, "n", 1); err != nil {
			wantError(t, "a lost reply", err, ErrOutcomeUnknown)
		}
	}
	if now, err := c.Snapshot(t.Context()); err != nil || now.Counters["n"] != calls {
		t.Errorf("got %v, %v; want %d", now, err, calls)
	}
}
