//go:build integration

package uses

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestMain(m *testing.M) { leak.Main(m) }

var must = testinfra.Must

const day = 24 * time.Hour

func config(id string) Use { return Config(id, "sha256:"+strings.Repeat("a", 64)) }

// fixture is a Recorder with a namespace of its own.
type fixture struct {
	*Recorder
	t        *testing.T
	log      telemetrytest.Log
	extended atomic.Int64
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	space, err := keys.NewSpace(uuid.New().String(), "")
	must(t, err)
	f := &fixture{t: t}
	f.Recorder = NewRecorder(Records{Client: redistest.Shared(t).Client(t), Space: space, TTL: day}, func(_ context.Context, all []Use) error {
		f.extended.Add(int64(len(all)))
		return nil
	}, slog.New(slog.NewTextHandler(&f.log, nil)))
	t.Cleanup(func() {
		f.Stop()
		f.Wait()
	})
	return f
}

// usedAgo adds a use in the past.
func (f *fixture) usedAgo(workflow, member string, ago time.Duration) {
	f.t.Helper()
	must(f.t, f.Client.ZAdd(f.t.Context(), f.Space.Uses(workflow), redis.Z{Score: float64(time.Now().Add(-ago).UnixMilli()), Member: member}).Err())
}

func (f *fixture) wantNeeded(run Run, started time.Time, want ...Use) {
	f.t.Helper()
	must(f.t, f.Flush(f.t.Context()))
	got, err := f.Keep(f.t.Context(), []OpenRun{{run, started}})
	must(f.t, err)
	if len(got) != len(want) || slices.ContainsFunc(want, func(u Use) bool { return !slices.Contains(got, u) }) {
		f.t.Errorf("%v needs %v; want %v", run, got, want)
	}
}

func TestKeep_returns_the_uses_since_one_TTL_before_the_start_unless_the_run_was_reset(t *testing.T) {
	t.Parallel()
	f, now := newFixture(t), time.Now()
	plain, reset := Run{"plain", "1"}, Run{"reset", "1"}
	for _, run := range []Run{plain, reset} {
		f.Used(run, Key("a key", time.Hour))
		f.usedAgo(run.Workflow, config("before").member(), day-time.Hour)
		f.usedAgo(run.Workflow, config("long before").member(), day+time.Hour)
	}
	f.WasReset(reset)
	f.wantNeeded(plain, now, Key("a key", time.Hour), config("before"))
	f.wantNeeded(reset, now, Key("a key", time.Hour), config("before"), config("long before"))
	f.wantNeeded(Run{"reset", "2"}, now, Key("a key", time.Hour), config("before"))

	f.wantNeeded(Run{"unknown", "1"}, now)
	if f.Client.Exists(t.Context(), f.Space.Uses("unknown")).Val() != 0 {
		t.Error("a sweep has created a record")
	}
}

func TestRecord_of_an_id_that_no_sweep_finds_does_not_grow_forever(t *testing.T) {
	t.Parallel()
	f, started := newFixture(t), time.Now().Add(-30*day)
	for id, want := range map[string][]Use{"open": {config("new"), config("old")}, "never open": {config("new")}} {
		f.usedAgo(id, config("old").member(), 3*day)
		if id == "open" {
			f.wantNeeded(Run{id, "1"}, started, config("old"))
		}
		f.Used(Run{Workflow: id}, config("new"))
		f.wantNeeded(Run{id, "1"}, started, want...)
	}
}

func TestEnded_deletes_a_record_unless_another_run_has_written_to_it(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for id, writer := range map[string]string{"own": "1", "next": "2", "unknown": ""} {
		f.Used(Run{id, "1"}, config("a"))
		f.Used(Run{id, writer}, config("b"))
		f.Ended(Run{id, "1"})
	}
	testinfra.Eventually(t, "the record is deleted", func() bool {
		return f.Client.Exists(t.Context(), f.Space.Uses("next")).Val() == 1 && f.isIdle()
	})
	f.wantNeeded(Run{"own", "1"}, time.Now())
	f.wantNeeded(Run{"next", "2"}, time.Now(), config("a"), config("b"))
	f.wantNeeded(Run{"unknown", "2"}, time.Now(), config("a"), config("b"))
	if left := f.Client.PTTL(t.Context(), f.Space.Uses("next")).Val(); left <= 0 || left > day {
		t.Errorf("a record has the TTL %v; want up to %v", left, day)
	}
}

func (f *fixture) isIdle() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.isRunning
}

func TestRecorder_extends_a_shared_config_once_for_many_runs(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.recent, f.recentSince = make(map[change]struct{}), time.Now().Add(time.Hour) // however long the test takes
	for i := range 3 {
		f.Received(Run{fmt.Sprint(i), "1"}, config("shared"))
		f.Received(Run{fmt.Sprint(i), "1"}, Config("malformed", "digest"))
		f.wantNeeded(Run{fmt.Sprint(i), "1"}, time.Now(), config("shared"))
	}
	if got := f.extended.Load(); got != 1 {
		t.Errorf("got %d extensions; want 1", got)
	}
}

func TestRecorder_writes_the_uses_of_an_outage_afterwards_and_warns_of_those_that_it_drops(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	var isDown atomic.Bool
	isDown.Store(true)
	f.Client.AddHook(redistest.OnPipeline(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if isDown.Load() {
			return &net.OpError{Op: "dial", Err: errors.New("connection refused")}
		}
		return send(ctx, cmds)
	}))
	run := Run{"a", "1"}
	f.Used(run, config("a"))
	if err := f.Flush(t.Context()); err == nil {
		t.Error("Flush has succeeded in an outage")
	}
	isDown.Store(false)
	testinfra.Eventually(t, "the use is recorded", func() bool { return f.Client.Exists(t.Context(), f.Space.Uses("a")).Val() == 1 })

	isDown.Store(true)
	f.turn <- struct{}{} // nothing is in flight
	for i := range maxUnsent + 1 {
		f.Used(run, Key(fmt.Sprint(i), time.Hour))
	}
	<-f.turn
	_ = f.Flush(t.Context())
	if !strings.Contains(f.log.String(), "too many uses") {
		t.Errorf("got the log %q; want a warning", f.log.String())
	}
}
