package flight

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestGroup_shares_a_load_between_callers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		loads, release := 0, make(chan struct{})
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				n, err := g.Do(t.Context(), "a", func(context.Context) (int, error) {
					loads++
					<-release
					return 7, nil
				})
				if n != 7 || err != nil {
					t.Errorf("got %d, %v; want 7", n, err)
				}
			})
		}
		synctest.Wait()
		close(release)
		all.Wait()
		if loads != 1 {
			t.Errorf("got %d loads; want 1", loads)
		}
	})
}

func TestGroup_cancels_a_load_when_all_callers_leave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		ctx, cancel := context.WithCancel(t.Context())
		canceled, ended := make(chan struct{}), make(chan struct{})
		first := make(chan error, 1)
		go func() {
			_, err := g.Do(ctx, "a", func(ctx context.Context) (int, error) {
				<-ctx.Done()
				close(canceled)
				<-ended
				return 1, nil
			})
			first <- err
		}()
		synctest.Wait()
		cancel()
		if err := <-first; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v; want context.Canceled", err)
		}
		<-canceled
		if n, err := g.Do(t.Context(), "a", func(context.Context) (int, error) { return 2, nil }); n != 2 || err != nil {
			t.Errorf("got %d, %v; want 2 of another load", n, err)
		}
		close(ended)
	})
}

var errAborted = errors.New("aborted")

func TestGroup_reports_loads_that_did_not_finish(t *testing.T) {
	t.Parallel()
	g := Group[string, int]{ErrAborted: errAborted, Log: slog.New(slog.DiscardHandler)}
	for name, end := range map[string]func(){"runtime.Goexit": runtime.Goexit, "a panic": func() { panic("x") }} {
		_, err := g.Do(t.Context(), "a", func(context.Context) (int, error) {
			end()
			return 0, nil
		})
		if !errors.Is(err, errAborted) {
			t.Errorf("after %s: got %v; want %v", name, err, errAborted)
		}
	}
}

func TestGroup_cancels_its_loads_at_Close_and_starts_no_others(t *testing.T) {
	t.Parallel()
	g := Group[string, int]{ErrAborted: errAborted}
	waiting := make(chan error, 1)
	begun := make(chan struct{})
	go func() {
		_, err := g.Do(t.Context(), "a", func(ctx context.Context) (int, error) {
			close(begun)
			<-ctx.Done()
			return 0, ctx.Err()
		})
		waiting <- err
	}()
	<-begun
	g.Close()
	if err := <-waiting; !errors.Is(err, context.Canceled) {
		t.Errorf("during Close: got %v; want context.Canceled", err)
	}
	if n, err := g.Do(t.Context(), "a", func(context.Context) (int, error) { return 1, nil }); n != 0 || !errors.Is(err, errAborted) {
		t.Errorf("after Close: got %d, %v; want %v", n, err, errAborted)
	}
}

// database has queries that take a given time each, and notes them.
type database struct {
	began time.Time
	takes []time.Duration // the last one repeats

	mu                   sync.Mutex
	starts               []time.Duration
	running, mostRunning int
	failed               int // canceled, and not in favor of another one
}

func (d *database) query(ctx context.Context) (int, error) {
	d.mu.Lock()
	takes := d.takes[min(len(d.starts), len(d.takes)-1)]
	d.starts = append(d.starts, time.Since(d.began))
	d.running++
	d.mostRunning = max(d.mostRunning, d.running)
	d.mu.Unlock()
	select {
	case <-time.After(takes):
	case <-ctx.Done():
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running--
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, ErrSuperseded) {
		d.failed++
	}
	return 1, ctx.Err()
}

const forever = 1000 * time.Hour

// readUntilSuccess starts a reader with a short timeout each second, for an hour at most.
func (d *database) readUntilSuccess(t *testing.T) (succeededAfter time.Duration) {
	t.Helper()
	var g Group[string, int]
	var readers sync.WaitGroup
	var success atomic.Int64
	for d.began = time.Now(); success.Load() == 0 && time.Since(d.began) < time.Hour; <-time.After(time.Second) {
		readers.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 1750*time.Millisecond)
			defer cancel()
			if _, err := g.Do(ctx, "a", d.query); err == nil {
				success.Store(int64(time.Since(d.began)))
			}
		})
	}
	readers.Wait()
	synctest.Wait()
	if d.running != 0 || len(g.flights) != 0 {
		t.Errorf("%d loads and %d keys are left without callers", d.running, len(g.flights))
	}
	return time.Duration(success.Load())
}

func TestGroup_starts_further_loads_at_growing_intervals(t *testing.T) {
	t.Parallel()
	const sec, half = time.Second, time.Second / 2
	for name, test := range map[string]struct {
		takes, wantStarts []time.Duration
		want              time.Duration
	}{
		"one that hangs": {takes: []time.Duration{forever, half}, wantStarts: []time.Duration{0, 5 * sec}, want: 5*sec + half},
		"slow ones":      {takes: []time.Duration{40*sec + half}, wantStarts: []time.Duration{0, 5 * sec, 15 * sec, 35 * sec}, want: 40*sec + half},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &database{takes: test.takes}
			if got := d.readUntilSuccess(t); got != test.want || !slices.Equal(d.starts, test.wantStarts) {
				t.Errorf("%s: got a value after %v, from loads at %v; want %v and %v", name, got, d.starts, test.want, test.wantStarts)
			}
			if d.failed != 0 {
				t.Errorf("%s: %d loads were canceled without ErrSuperseded", name, d.failed)
			}
		})
	}
}

func TestGroup_bounds_the_loads_of_a_database_that_hangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &database{takes: []time.Duration{forever}}
		d.readUntilSuccess(t)
		if len(d.starts) != 63 || d.mostRunning > 3 {
			t.Errorf("got %d loads in an hour, %d at a time; want 63, and at most 3", len(d.starts), d.mostRunning)
		}
	})
}

func TestGroup_shares_the_value_of_a_later_load_but_not_its_error(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		var patient sync.WaitGroup
		patient.Go(func() {
			if n, err := g.Do(t.Context(), "a", (&database{takes: []time.Duration{forever}}).query); n != 3 || err != nil {
				t.Errorf("got %d, %v; want the value of the third load", n, err)
			}
		})
		<-time.After(2 * maxAbandonedAge)
		if _, err := g.Do(t.Context(), "a", func(context.Context) (int, error) { return 2, errAborted }); !errors.Is(err, errAborted) {
			t.Errorf("got %v; want the error of the second load", err)
		}
		_, _ = g.Do(t.Context(), "a", func(context.Context) (int, error) { return 3, nil })
		patient.Wait()
	})
}

func TestGroup_keeps_a_load_for_a_while_if_its_caller_will_retry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		attempt := func(d *database) error {
			ctx, cancel := context.WithTimeoutCause(t.Context(), 30*time.Second, ErrWillRetry)
			defer cancel()
			_, err := g.Do(ctx, "a", d.query)
			return err
		}
		slow := &database{takes: []time.Duration{40 * time.Second}}
		if first, second := attempt(slow), attempt(slow); first == nil || second != nil {
			t.Errorf("got %v and then %v; want a timeout and then the value", first, second)
		}

		hanging := &database{takes: []time.Duration{forever}}
		for range 20 {
			_ = attempt(hanging)
			synctest.Wait()
		}
		synctest.Sleep(maxAbandonedAge)
		if hanging.running != 0 || hanging.mostRunning > 3 {
			t.Errorf("%d loads still run, and %d ran at a time; want none, and at most 3", hanging.running, hanging.mostRunning)
		}
	})
}

func TestGroup_keeps_the_load_of_another_caller_for_a_retry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		slow := &database{takes: []time.Duration{40 * time.Second}}
		read := func(timeout time.Duration, cause error) error {
			ctx, cancel := context.WithTimeoutCause(t.Context(), timeout, cause)
			defer cancel()
			_, err := g.Do(ctx, "a", slow.query)
			return err
		}
		go func() { _ = read(10*time.Second, nil) }()
		<-time.After(6 * time.Second)
		if first, second := read(30*time.Second, ErrWillRetry), read(30*time.Second, ErrWillRetry); first == nil || second != nil {
			t.Errorf("got %v and then %v; want a timeout and then the value", first, second)
		}
	})
}

func TestGroup_bounds_the_loads_of_callers_that_never_leave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		const hanging = 10
		d := &database{began: time.Now(), takes: append(slices.Repeat([]time.Duration{forever}, hanging), time.Second)}
		var readers sync.WaitGroup
		for range hanging + 1 {
			<-time.After(maxJoinWindow)
			readers.Go(func() {
				if _, err := g.Do(t.Context(), "a", d.query); err != nil {
					t.Errorf("got %v; want the value of the last load", err)
				}
			})
			synctest.Wait()
			d.mu.Lock()
			if d.running > 2 {
				t.Errorf("%d loads run; want at most 2", d.running)
			}
			d.mu.Unlock()
		}
		readers.Wait()
		if got, want := time.Since(d.began), (hanging+1)*maxJoinWindow+time.Second; got != want {
			t.Errorf("all callers had the value after %v; want %v", got, want)
		}
	})
}

func TestGroup_replaces_an_abandoned_load_by_one_that_may_take_minutes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const takes = 90*time.Second + time.Second/2
		d := &database{takes: []time.Duration{forever, takes}}
		if got := d.readUntilSuccess(t); got == 0 || got > maxAbandonedAge+takes {
			t.Errorf("got a value after %v; want it within %v", got, maxAbandonedAge+takes)
		}
	})
}

func TestGroup_runs_one_extra_load_for_all_keys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const keys = 3
		var g Group[int, int]
		d := &database{takes: []time.Duration{forever}}
		for i := range 1000 {
			go func() { _, _ = g.Do(t.Context(), i%keys, d.query) }()
			synctest.Sleep(time.Second)
			d.mu.Lock()
			if d.running > keys+1 {
				t.Errorf("%d loads run after %d s; want at most %d", d.running, i+1, keys+1)
			}
			d.mu.Unlock()
		}
	})
}

// The first load of each key hangs, and its second reader is the last one.
func TestGroup_gives_each_key_its_turn(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		keys, hangingKeys int
		takes, within     time.Duration
	}{
		"many keys":               {keys: 100, takes: 20 * time.Millisecond, within: 2 * time.Second},
		"beside keys that hang":   {keys: 5, hangingKeys: 5, takes: time.Second, within: 15 * time.Second},
		"loads that need 2 turns": {keys: 2, takes: 15 * time.Second, within: 50 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var g Group[int, int]
			for i := range 100 * test.hangingKeys {
				go func() {
					_, _ = g.Do(t.Context(), -1-i%test.hangingKeys, (&database{takes: []time.Duration{forever}}).query)
				}()
				<-time.After(time.Second)
			}
			var readers sync.WaitGroup
			asked := time.Now().Add(minJoinWindow)
			for key := range test.keys {
				d := &database{takes: []time.Duration{forever, test.takes}}
				read := func() {
					if got, err := g.Do(t.Context(), key, d.query); got != 1 || err != nil {
						t.Errorf("%s: key %d: got %d, %v; want 1", name, key, got, err)
					}
				}
				readers.Go(read)
				readers.Go(func() {
					<-time.After(minJoinWindow)
					read()
				})
			}
			readers.Wait()
			if got := time.Since(asked); got > test.within {
				t.Errorf("%s: all keys were loaded after %v; want at most %v", name, got, test.within)
			}
		})
	}
}

func TestGroup_keeps_the_error_of_the_first_load_from_later_callers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Group[int, int]
		var readers sync.WaitGroup
		for key := range 2 { // one has the turn, and the other waits for it
			readers.Go(func() {
				_, _ = g.Do(t.Context(), key, func(context.Context) (int, error) {
					<-time.After(minJoinWindow + time.Second)
					return 0, errAborted
				})
			})
			readers.Go(func() {
				<-time.After(minJoinWindow)
				if _, err := g.Do(t.Context(), key, (&database{takes: []time.Duration{time.Minute}}).query); err != nil {
					t.Errorf("key %d: got %v; want the value of the second load", key, err)
				}
			})
		}
		readers.Wait()
	})
}

func TestGroup_logs_the_panic_of_a_load_without_its_value(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	g := Group[string, int]{Log: slog.New(slog.NewTextHandler(&log, nil))}
	_, _ = g.Do(t.Context(), "a", func(context.Context) (int, error) { panic("C4n4ry") })
	if got := log.String(); !strings.Contains(got, "a load panicked") || strings.Contains(got, "C4n4ry") {
		t.Errorf("got the log %q", got)
	}
}

// timedCaller calls Do with a load that fails. Its times are seconds since the start of the test.
type timedCaller struct {
	key, at  int
	failsAt  int // the load then ignores its context; 0: it hangs until it is canceled
	leavesAt int // 0: never
	cause    error

	wantLoad   [2]int // its start and its end; zero if it never runs
	wantReturn int
}

func (c timedCaller) run(t *testing.T, g *Group[int, int]) {
	began := time.Now()
	at := func(second int) time.Time { return began.Add(time.Duration(second) * time.Second) }
	now := func() int { return int(time.Since(began).Seconds()) }
	const end = 1000
	ctx, cancel := context.WithDeadlineCause(t.Context(), at(cmp.Or(c.leavesAt, end)), c.cause)
	defer cancel()

	<-time.After(time.Until(at(c.at)))
	var load atomic.Value
	load.Store([2]int{})
	_, _ = g.Do(ctx, c.key, func(ctx context.Context) (int, error) {
		started := now()
		if c.failsAt > 0 {
			<-time.After(time.Until(at(c.failsAt)))
		} else {
			<-ctx.Done()
		}
		load.Store([2]int{started, now()})
		return 0, errAborted
	})
	returned := now()
	<-time.After(time.Until(at(end)))
	if load.Load() != c.wantLoad || returned != c.wantReturn {
		t.Errorf("%+v: got the load %v, and a return at %d", c, load.Load(), returned)
	}
}

func TestGroup_starts_and_ends_each_load_on_time(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		closeAfter time.Duration
		callers    []timedCaller
	}{
		"Close cancels the extra load, and passes its turn to nobody": {closeAfter: 7 * time.Second, callers: []timedCaller{
			{failsAt: 60, wantLoad: [2]int{0, 60}, wantReturn: 7},
			{at: 5, wantLoad: [2]int{5, 7}, wantReturn: 7},
			{key: 1, failsAt: 60, wantLoad: [2]int{0, 60}, wantReturn: 60},
			{key: 1, at: 6, wantReturn: 60},
		}},
		"a key whose first load fails does not wait for its turn": {closeAfter: forever, callers: []timedCaller{
			{failsAt: 60, wantLoad: [2]int{0, 60}, wantReturn: 60},
			{at: 5, failsAt: 14, wantLoad: [2]int{5, 14}, wantReturn: 14},
			{key: 1, failsAt: 8, wantLoad: [2]int{0, 8}, wantReturn: 8},
			{key: 1, at: 6, failsAt: 9, wantLoad: [2]int{8, 9}, wantReturn: 9},
			{key: 1, at: 7, wantReturn: 9},
		}},
		"a later caller that will retry keeps the first load until it is five minutes old": {closeAfter: forever, callers: []timedCaller{
			{leavesAt: 10, wantLoad: [2]int{0, 300}, wantReturn: 10},
			{at: 5, leavesAt: 35, cause: ErrWillRetry, wantLoad: [2]int{5, 300}, wantReturn: 35},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var g Group[int, int]
				time.AfterFunc(test.closeAfter, g.Close)
				var callers sync.WaitGroup
				for _, c := range test.callers {
					callers.Go(func() { c.run(t, &g) })
				}
				callers.Wait()
			})
		})
	}
}
