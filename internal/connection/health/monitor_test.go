package health

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
)

func TestMonitor_is_down_after_a_failed_command_and_a_failed_probe(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		probe  result
		during func(*testMonitor) // happens during the probe
		want   State
		reason rediserr.Reason
	}{
		"the probe succeeds":                 {succeeds, nil, Up, ""},
		"the probe fails too":                {noConnection, nil, Down, rediserr.ReasonConnection},
		"Redis accepts and never answers":    {timesOut, nil, Down, rediserr.ReasonTimeout},
		"Redis refuses writes":               {outOfMemory, nil, Down, rediserr.ReasonOOM},
		"Redis refuses the user":             {denied, nil, Down, rediserr.ReasonDenied},
		"a part of a Cluster is away":        {partialOutage, nil, Degraded, rediserr.ReasonConnection},
		"only the probe is not answered":     {timesOut, (*testMonitor).answer, Degraded, rediserr.ReasonTimeout},
		"Redis answers, but refuses writes":  {outOfMemory, (*testMonitor).answer, Down, rediserr.ReasonOOM},
		"only some commands are not allowed": {succeeds, (*testMonitor).answer, Up, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := start(t)
				w.set(test.probe)
				w.during = func(context.Context) {
					<-time.After(10 * time.Millisecond)
					if test.during != nil {
						test.during(w)
					}
				}
				advance(retryEvery)
				for range 100 { // a burst
					w.fail()
				}
				synctest.Wait()
				w.want(t, Degraded, rediserr.ReasonPool) // until the probe ends
				advance(10 * time.Millisecond)
				w.want(t, test.want, test.reason)
			})
		})
	}
}

func (w *testMonitor) answer() { w.Observe(nil, rediserr.OK) }

func TestMonitor_detects_an_outage_without_traffic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t)
		w.set(noConnection)
		advance(idleEvery)
		w.want(t, Degraded, rediserr.ReasonConnection)
		advance(retryEvery * 5 / 4)
		w.want(t, Down, rediserr.ReasonConnection)
	})
}

func TestMonitor_asks_at_once_whether_a_refused_command_is_the_only_one(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t)
		w.set(denied)
		advance(retryEvery)
		w.answer()
		w.Observe(replyError("NOPERM x"), rediserr.Denied)
		advance(slowEvery * 5 / 4)
		w.want(t, Down, rediserr.ReasonDenied)
	})
}

func TestMonitor_limits_its_probes(t *testing.T) {
	t.Parallel()
	observe := func(err error) func(*testMonitor) {
		return func(w *testMonitor) { w.Observe(err, rediserr.Classify(context.Background(), err)) }
	}
	for name, test := range map[string]struct {
		outage      *result
		traffic     func(*testMonitor)
		least, most int // probes in 10 s
	}{
		"answers":                {nil, observe(nil), 0, 0},
		"missing keys":           {nil, observe(redis.Nil), 0, 0},
		"wrong types":            {nil, observe(replyError("WRONGTYPE x")), 0, 0},
		"lost races":             {nil, observe(redis.TxFailedErr), 0, 0},
		"nothing":                {nil, func(*testMonitor) {}, 9, 10},
		"callers that gave up":   {nil, observe(context.Canceled), 9, 10},
		"a closed client":        {nil, observe(redis.ErrClosed), 9, 10},
		"forbidden commands":     {nil, observe(replyError("NOPERM x")), 50, 100},
		"unsendable arguments":   {nil, observe(errors.New("redis: can't marshal x")), 9, 10},
		"some commands time out": {nil, (*testMonitor).fail, 50, 100},
		"no connection":          {&noConnection, (*testMonitor).fail, 80, 135},
		"denied":                 {&denied, (*testMonitor).fail, 16, 28},
		"a part is away":         {&partialOutage, (*testMonitor).fail, 16, 28},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := start(t)
				if test.outage != nil {
					w.set(*test.outage)
					w.fail()
					advance(time.Second)
				}
				if got := w.probesIn(10*time.Second, func() { test.traffic(w) }); got < test.least || got > test.most {
					t.Errorf("got %d probes in 10 s; want %d to %d", got, test.least, test.most)
				}
				if test.outage == nil && !w.Available() {
					t.Error("got down; want available")
				}
			})
		})
	}
}

func TestMonitor_is_up_again_after_two_good_probes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t)
		if err := w.AwaitAvailable(t.Context()); err != nil {
			t.Error(err)
		}
		w.outage(t, noConnection)
		w.answer() // a success of traffic is not enough
		w.want(t, Down, rediserr.ReasonConnection)
		for range 5 { // a server that crashes as soon as it is up
			w.set(succeeds)
			for probes := 0; probes == 0; {
				probes = w.probesIn(10*time.Millisecond, func() {})
			}
			w.set(noConnection)
			advance(2 * retryEvery)
			w.want(t, Down, rediserr.ReasonConnection)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := w.AwaitAvailable(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v; want the error of the context", err)
		}
		w.set(succeeds)
		began := time.Now()
		if err := w.AwaitAvailable(t.Context()); err != nil {
			t.Error(err)
		}
		w.want(t, Up, "")
		if took := time.Since(began); took > 250*time.Millisecond {
			t.Errorf("up after %v; want 250ms at most", took)
		}
	})
}

func TestMonitor_logs_an_outage_once(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t)
		for _, reasons := range [][]result{{noConnection, outOfMemory}, {denied, noConnection, denied}, {noConnection, denied}} {
			w.outage(t, reasons[0])
			for _, next := range append(reasons[1:], succeeds) {
				w.set(next)
				advance(5 * time.Second)
			}
			w.want(t, Up, "")
		}
		log := w.log.String()
		if got := levels(log); got != "WIEIWEI" || strings.Contains(log, "C4n4ry") {
			t.Errorf("got levels %s of %s; want WIEIWEI, and no text of an error", got, log)
		}
		for _, part := range []string{"client=configs reason=connection duration=5", "reason=denied remedy="} {
			if !strings.Contains(log, part) {
				t.Errorf("got the log %s; want %s in it", log, part)
			}
		}
	})
}

func TestMonitor_measures_outages_and_connections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t)
		check := func(when string, up, down, outages, seconds, used, idle, timeouts float64) {
			t.Helper()
			m := w.metrics
			got := [...]float64{
				testutil.ToFloat64(m.HealthState.WithLabelValues("configs", Up.String())),
				testutil.ToFloat64(m.HealthState.WithLabelValues("configs", Down.String())),
				testutil.ToFloat64(m.Outages.WithLabelValues("configs", "connection")), testutil.ToFloat64(m.OutageSeconds),
				testutil.ToFloat64(m.PoolConnections.WithLabelValues("configs", telemetry.ConnectionsUsed)),
				testutil.ToFloat64(m.PoolConnections.WithLabelValues("configs", telemetry.ConnectionsIdle)), testutil.ToFloat64(m.PoolTimeouts),
			}
			got[3] = float64(int(got[3] + 0.5))
			if want := [...]float64{up, down, outages, seconds, used, idle, timeouts}; got != want {
				t.Errorf("%s: got %v; want %v", when, got, want)
			}
		}
		check("at the start", 1, 0, 0, 0, 0, 0, 0)
		w.pool.Store(&redis.PoolStats{TotalConns: 5, IdleConns: 2, Timeouts: 3})
		advance(idleEvery)
		check("busy", 1, 0, 0, 0, 3, 2, 3)
		w.pool.Store(&redis.PoolStats{TotalConns: 2, IdleConns: 2, Timeouts: 1})
		advance(idleEvery)
		check("a node of a Cluster is gone", 1, 0, 0, 0, 0, 2, 3)
		w.outage(t, noConnection)
		advance(10 * time.Second)
		check("in an outage", 0, 1, 1, 10, 0, 2, 3)
		w.set(succeeds)
		advance(time.Second)
		check("after it", 1, 0, 1, 10, 0, 2, 3)
		if err := w.Close(); err != nil {
			t.Error(err)
		}
		w.fail()
		check("closed", 0, 0, 1, 10, 0, 0, 3)
	})
}

func TestMonitor_can_start_and_close_under_traffic(t *testing.T) {
	t.Parallel()
	o := optionsOf(t, new(telemetrytest.Log))
	for i := range 50 {
		probing, closed := make(chan struct{}), false
		m := newMonitor(func(ctx context.Context) result {
			close(probing)
			<-ctx.Done()
			if closed {
				t.Error("closed during a probe")
			}
			return succeeds
		}, func() error {
			closed = true
			return nil
		}, func() *redis.PoolStats { return &redis.PoolStats{} }, o)
		m.Observe(redis.ErrPoolTimeout, rediserr.Unavailable)
		if got := m.Status(); got != (Status{}) || !m.Available() {
			t.Errorf("before Start: got %+v; want the unknown state", got)
		}
		if i > 0 {
			go m.Start()
			m.Start()
			go m.Observe(redis.ErrPoolTimeout, rediserr.Unavailable)
			<-probing
		}
		if err := errors.Join(m.Close(), m.Close()); err != nil || !closed {
			t.Errorf("got %v, closed: %v; want nil, true", err, closed)
		}
		m.Start() // does nothing
	}
}

func TestObserve_of_a_success_allocates_nothing(t *testing.T) {
	m := newMonitor(nil, func() error { return nil }, nil, optionsOf(t, new(telemetrytest.Log)))
	defer func() { _ = m.Close() }()
	if got := testing.AllocsPerRun(1000, func() { m.Observe(nil, rediserr.OK) }); got != 0 {
		t.Errorf("got %v allocations; want none", got)
	}
}
