package attempt

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/internal/bridge/configctx"
	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/redisstate"
)

// slowEmptyRedis has no keys, and takes slowReply to report that. It needs no network, so time can be virtual.
type slowEmptyRedis struct{ redis.UniversalClient }

const slowReply = time.Minute

func (r slowEmptyRedis) Pipelined(_ context.Context, queue func(redis.Pipeliner) error) ([]redis.Cmder, error) {
	<-time.After(slowReply)
	pipe := r.Pipeline()
	_ = queue(pipe)
	for _, cmd := range pipe.Cmds() {
		cmd.SetErr(redis.Nil)
	}
	return pipe.Cmds(), redis.Nil
}

// waiterWithHangingFunctions returns the waiter of an attempt for which no function of the user's returns.
func waiterWithHangingFunctions(t *testing.T, startToClose time.Duration, logger *slog.Logger) *waiter {
	t.Helper()
	hang := func() error {
		<-t.Context().Done()
		return t.Context().Err()
	}
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: "unused", MaintNotificationsConfig: redisdial.NoMaintenance()})
	t.Cleanup(func() { _ = client.Close() })
	store, err := redisstate.NewStore(slowEmptyRedis{client}, redisstate.Options{
		NearCacheBytes: -1, Logger: logger, Registerer: prometheus.NewRegistry(),
		Source: redisstate.SourceFunc(func(context.Context, redisstate.Key) (redisstate.Entry, error) { return redisstate.Entry{}, hang() }),
	})
	testinfra.Must(t, err)
	t.Cleanup(func() { _ = store.Close() })
	options := Options{
		Logger:   logger,
		LockKey:  func(activity.Info) (string, error) { return "", hang() },
		LockKeys: map[string]func(activity.Info) ([]string, error){"tenant": func(activity.Info) ([]string, error) { return nil, hang() }},
	}
	c := &call{worker: workerOf(t, nil, options), res: wiring.Resources{Store: store}}
	c.clock, _ = activitytask.Begin(t.Context(), activity.Info{StartToCloseTimeout: startToClose}, activitytask.Call{})
	return &waiter{call: c, locks: new(locker)}
}

func TestPrepare_fails_the_attempt_if_a_function_of_the_user_hangs(t *testing.T) {
	t.Parallel()
	config, err := redisstate.NewConfig("prompt", "", 1)
	testinfra.Must(t, err)
	for function, test := range map[string]struct {
		policy  callheader.Policy
		ref     *redisstate.Ref
		inRedis time.Duration
	}{
		"Options.Source":           {ref: &config.Ref, inRedis: 2 * slowReply},
		"Options.LockKey":          {policy: callheader.Policy{Lock: callheader.On}},
		"Options.LockKeys[tenant]": {policy: callheader.Policy{Lock: callheader.On, LockKey: "tenant"}},
	} {
		for startToClose, want := range map[time.Duration]time.Duration{time.Second: 30 * time.Second, time.Hour: time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				var log telemetrytest.Log
				w := waiterWithHangingFunctions(t, startToClose, slog.New(slog.NewTextHandler(&log, nil)))
				w.policy, w.header.Ref = test.policy, test.ref
				began := time.Now()
				err := w.prepare(t.Context())
				if took := time.Since(began) - test.inRedis; took != want || !strings.Contains(log.String(), function) {
					t.Errorf("%s got %v, with the log %q; want %v, and its name", function, took, log.String(), want)
				}
				if f := faultOf(w.call, err); err == nil || (f != nil && f.reaction != retries) {
					t.Errorf("%s: got %v, with the fault %+v; want a retry that counts", function, err, f)
				}
			})
		}
	}
}

func TestSource_gets_five_more_minutes_after_its_attempt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := redis.NewClient(&redis.Options{Network: "unix", Addr: "unused", MaintNotificationsConfig: redisdial.NoMaintenance()})
		defer client.Close()
		ran := make(chan time.Duration)
		store, err := redisstate.NewStore(slowEmptyRedis{client}, redisstate.Options{
			NearCacheBytes: -1, Registerer: prometheus.NewRegistry(),
			Source: redisstate.SourceFunc(func(ctx context.Context, _ redisstate.Key) (redisstate.Entry, error) {
				began := time.Now()
				<-ctx.Done()
				ran <- time.Since(began)
				return redisstate.Entry{}, ctx.Err()
			}),
		})
		testinfra.Must(t, err)
		defer store.Close()
		_, _ = store.Get(context.WithValue(t.Context(), configctx.SourceTimeout{}, time.Minute), redisstate.ID("a"))
		if got := <-ran; got != 6*time.Minute {
			t.Errorf("the Source was canceled after %v; want 6m", got)
		}
	})
}

func TestPrepare_passes_on_the_panic_of_a_key_function(t *testing.T) {
	t.Parallel()
	w := waiterWithHangingFunctions(t, time.Minute, slog.New(slog.DiscardHandler))
	w.policy = callheader.Policy{Lock: callheader.On}
	w.worker.options.LockKey = func(activity.Info) (string, error) { panic("broken") }
	defer func() {
		if got := recover(); got != "broken" {
			t.Errorf("got the panic %v; want that of the function", got)
		}
	}()
	_ = w.prepare(t.Context())
}
