package locking

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sys/unix"
)

// processVariable makes the test binary run a process of a stress test. Its value is a processConfig in JSON.
const processVariable = "TEMPORAL_REDIS_TEST_PROCESS"

// stressTTL is the TTL of all leases in stress tests.
const stressTTL = time.Second

// processConfig configures a process that acquires one lease after another, and writes under each. It prints
// events to its standard output, and ends with its standard input.
type processConfig struct {
	Number     int
	Masters    []string
	Quarantine time.Duration
	Hold       time.Duration // longest time for which it holds a lease, unless it is suspended
	Wait       time.Duration // of each Acquire
	Places     int           // of the limit; 0: a lock
	Seed       uint64
}

// event is an event of a stress test. Its times come from sharedClock.
type event struct {
	Kind  string
	By    int // number of the process
	Lease string
	Place int
	Fence uint64
	// Call and Return are the times of its beginning and end. For kindEnded, Call is the last time at which
	// the lease was surely held.
	Call   int64
	Return int64
	Error  string // for kindRefused
}

// Kinds of events.
const (
	kindGranted = "granted"
	kindHeld    = "held"    // again and again while a lease is valid
	kindWritten = "written" // possibly after the lease was lost
	kindEnded   = "ended"
	kindRefused = "refused"
)

// sharedClock returns the monotonic time, which is the same for all processes of a machine.
func sharedClock() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err)
	}
	return t.Nano()
}

// runProcess is the main function of a process of a stress test.
func runProcess(config string, in io.Reader, out io.Writer) error {
	p := &stressProcess{out: json.NewEncoder(out)}
	if err := json.Unmarshal([]byte(config), &p.processConfig); err != nil {
		return err
	}
	p.random = rand.New(rand.NewPCG(p.Seed, uint64(p.Number)))

	var clients []redis.UniversalClient
	for _, addr := range p.Masters {
		client := redis.NewClient(&redis.Options{
			Addr: addr, ContextTimeoutEnabled: true, MaxRetries: -1, DialerRetries: 1, DialTimeout: time.Second,
		})
		defer func() { _ = client.Close() }()
		clients = append(clients, client)
	}
	m, err := NewQuorum(clients, quiet(Options{TTL: stressTTL, Quarantine: p.Quarantine, Wait: p.Wait}))
	if err != nil {
		return err
	}

	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, in)
		stop()
	}()
	defer stop()
	for ctx.Err() == nil {
		if err := p.useLock(ctx, m); err != nil {
			return err
		}
	}

	closing, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return m.Close(closing)
}

// stressProcess is a running process of a stress test.
type stressProcess struct {
	processConfig
	random *rand.Rand

	out *json.Encoder
}

// useLock acquires one lease, holds it, writes under it and releases it.
func (p *stressProcess) useLock(ctx context.Context, m *Manager) error {
	kind := aLock
	if p.Places > 0 {
		kind = WithPlaces(p.Places)
	}
	called := sharedClock()
	lease, err := m.Acquire(ctx, "r", kind)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return nil //nolint:nilerr // the test is over
	case errors.Is(err, ErrNotAcquired), errors.Is(err, ErrUnavailable):
		p.report(event{Kind: kindRefused, Call: called, Error: err.Error()})
		return nil
	default:
		return err
	}

	granted := p.report(eventOf(lease, kindGranted, called))
	surelyHeld := p.hold(lease, granted)
	p.report(eventOf(lease, kindWritten, surelyHeld))
	err = lease.Release(ctx)
	if err != nil && !errors.Is(err, ErrNotHeld) && !errors.Is(err, ErrUnavailable) {
		return fmt.Errorf("release: %w", err)
	}
	p.report(eventOf(lease, kindEnded, surelyHeld))
	return nil
}

// hold keeps a lease for a random time, or until it is lost. It returns the last time at which it was surely held.
func (p *stressProcess) hold(lease *Lease, granted int64) (surelyHeld int64) {
	surelyHeld = granted
	done := time.After(time.Duration(p.random.Int64N(int64(p.Hold) + 1)))
	for {
		now := sharedClock() // before the check, since the process may be suspended in between
		if lease.Err() != nil {
			return surelyHeld
		}
		surelyHeld = now
		p.report(eventOf(lease, kindHeld, surelyHeld))
		select {
		case <-done:
			return surelyHeld
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func eventOf(lease *Lease, kind string, call int64) event {
	return event{Kind: kind, Call: call, Lease: lease.ID(), Place: lease.Place(), Fence: lease.Fence()}
}

// report prints an event that ends now, and returns that time. It panics if the test no longer reads.
func (p *stressProcess) report(e event) (now int64) {
	e.By = p.Number
	e.Return = sharedClock()
	if err := p.out.Encode(e); err != nil {
		panic(err)
	}
	return e.Return
}
