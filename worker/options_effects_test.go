package worker_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// These tests set an option of the plugin, and observe its effect in each part that it has to reach.

// opened returns the result of a method such as Plugin.Store.
func opened[T any](t *testing.T, open func(context.Context) (T, error)) T {
	t.Helper()
	part, err := open(t.Context())
	testinfra.Must(t, err)
	return part
}

// longText compresses well.
var longText = strings.Repeat("plain text ", 200)

// writers write to Redis through each part of a plugin. Those that store values store longText.
var writers = map[string]func(*testing.T, *worker.Plugin) error{
	"config": func(t *testing.T, p *worker.Plugin) error {
		_, err := opened(t, p.Store).Set(t.Context(), redisstate.Entry{ID: "a", Value: longText})
		return err
	},
	"metadata": func(t *testing.T, p *worker.Plugin) error {
		return opened(t, p.Store).SetMetadata(t.Context(), "a", []byte(longText), 0)
	},
	"session": func(t *testing.T, p *worker.Plugin) error {
		session, err := opened(t, p.Sessions).Open("a")
		testinfra.Must(t, err)
		return session.Set(t.Context(), "a", longText)
	},
	"state": func(t *testing.T, p *worker.Plugin) error {
		_, err := readState(t, p, longText)
		return err
	},
	"payload": func(t *testing.T, p *worker.Plugin) error {
		ctx := converter.StorageDriverStoreContext{Context: t.Context()}
		_, err := p.ExternalStorage().Drivers[0].Store(ctx, []*commonpb.Payload{{Data: []byte(longText)}})
		return err
	},
	"counter": func(t *testing.T, p *worker.Plugin) error {
		return opened(t, p.Counters).SetGauge(t.Context(), "a", 1)
	},
	"lock": func(t *testing.T, p *worker.Plugin) error {
		_, err := opened(t, p.Locks).Acquire(t.Context(), "a")
		return err
	},
	"limit": func(t *testing.T, p *worker.Plugin) error {
		return p.PauseLimit(t.Context(), worker.LimitID{Kind: worker.QueueLimit, Name: "a"}, worker.LimitChange{By: "on-call"})
	},
	"event": func(t *testing.T, p *worker.Plugin) error {
		_, err := opened(t, p.Publisher).Append(t.Context(), runningEvent)
		return err
	},
}

// readState reads a state through a cache on the plugin's Redis, until Redis has it: a read skips a slow Redis.
func readState(t *testing.T, p *worker.Plugin, inDatabase string) (state string, err error) {
	t.Helper()
	redisClient, options, err := p.Redis(t.Context())
	testinfra.Must(t, err)
	var hasLoaded atomic.Bool
	load := func(context.Context, string) (string, error) {
		hasLoaded.Store(true)
		return inDatabase, nil
	}
	cache, err := redisstate.NewCache(redisClient, redisstate.CacheOptions[string]{Kind: "a", Load: load}, options)
	testinfra.Must(t, err)
	defer cache.Close()
	testinfra.Eventually(t, "a read without a load", func() bool {
		state, err = cache.Get(t.Context(), "a")
		return !hasLoaded.Swap(false)
	})
	return state, err
}

var runningEvent = notifier.Event{WorkflowID: "a", RunID: "r", Status: notifier.StatusRunning}

// upperCaseCodec encodes strings in upper case, and decodes them in lower case.
type upperCaseCodec struct{}

func (upperCaseCodec) Marshal(v any) ([]byte, error) {
	data, err := json.Marshal(v)
	return []byte(strings.ToUpper(string(data))), err
}

func (upperCaseCodec) Unmarshal(data []byte, v any) error {
	return json.Unmarshal([]byte(strings.ToLower(string(data))), v)
}

func withVariable(name, value string) func(*worker.Options) {
	return func(o *worker.Options) { o.Environment = environment(map[string]string{name: value}) }
}

// observation reports whether a write, which has returned err, shows the effect of an option.
type observation func(server *miniredis.Miniredis, err error) bool

func allKeysStartWith(prefix string) observation {
	return func(server *miniredis.Miniredis, err error) bool {
		isOutside := func(key string) bool { return !strings.HasPrefix(key, prefix) }
		return err == nil && len(server.Keys()) > 0 && !slices.ContainsFunc(server.Keys(), isOutside)
	}
}

func aKeyLasts(ttl time.Duration) observation {
	return func(server *miniredis.Miniredis, err error) bool {
		return err == nil && slices.ContainsFunc(server.Keys(), func(key string) bool { return (server.TTL(key) - ttl).Abs() <= ttl/8 })
	}
}

// valuesOf returns the content of all strings and hashes.
func valuesOf(server *miniredis.Miniredis) string {
	var all strings.Builder
	for _, key := range server.Keys() {
		value, _ := server.Get(key) // empty for other types
		all.WriteString(value)
		fields, _ := server.HKeys(key)
		for _, field := range fields {
			all.WriteString(server.HGet(key, field))
		}
	}
	return all.String()
}

func TestOptions_change_what_each_part_writes(t *testing.T) {
	t.Parallel()
	const allParts = "config metadata session state payload counter lock limit event"
	for option, test := range map[string]struct {
		set   func(*worker.Options)
		parts string
		want  observation
	}{
		"Redis.Namespace": {set: func(o *worker.Options) { o.Redis.Namespace = "shop" }, parts: allParts, want: allKeysStartWith("shop:")},
		"REDIS_NAMESPACE": {set: withVariable("REDIS_NAMESPACE", "shop"), parts: allParts, want: allKeysStartWith("shop:")},
		"TemporalNamespace": {
			set: func(o *worker.Options) { o.TemporalNamespace = "shop" }, parts: allParts, want: allKeysStartWith("temporal-redis:shop:"),
		},
		"REDIS_TTL":            {set: withVariable("REDIS_TTL", "7h"), parts: "config metadata session", want: aKeyLasts(7 * time.Hour)},
		"ExternalPayloads.TTL": {set: func(o *worker.Options) { o.ExternalPayloads.TTL = time.Hour }, parts: "payload", want: aKeyLasts(time.Hour)},
		"LockTTL":              {set: func(o *worker.Options) { o.LockTTL = 7 * time.Minute }, parts: "lock", want: aKeyLasts(7 * time.Minute)},
		"Events.Retention":     {set: func(o *worker.Options) { o.Events.Retention = 7 * time.Hour }, parts: "event", want: aKeyLasts(7 * time.Hour)},
		"REDIS_ENCRYPTION_KEYS": {
			set: withVariable("REDIS_ENCRYPTION_KEYS", encryptionKeys), parts: "config metadata session state payload",
			want: func(server *miniredis.Miniredis, err error) bool {
				stored := valuesOf(server)
				return err == nil && len(stored) > len(longText) && !strings.Contains(stored, "plain text")
			},
		},
		"REDIS_COMPRESSION": {
			set: withVariable("REDIS_COMPRESSION", "s2"), parts: "config metadata session state",
			want: func(server *miniredis.Miniredis, err error) bool {
				stored := valuesOf(server)
				return err == nil && stored != "" && len(stored) < len(longText)
			},
		},
		"REDIS_COMPRESSION of none": {
			set: withVariable("REDIS_COMPRESSION", "none"), parts: "payload",
			want: func(server *miniredis.Miniredis, err error) bool {
				return err == nil && len(valuesOf(server)) > len(longText)
			},
		},
		"REDIS_MAX_CONFIG_BYTES": {
			set: withVariable("REDIS_MAX_CONFIG_BYTES", "1000"), parts: "config metadata session",
			want: func(_ *miniredis.Miniredis, err error) bool { return errors.Is(err, redisstate.ErrTooLarge) },
		},
		"Redis.Codec": {
			set: func(o *worker.Options) { o.Redis.Codec = upperCaseCodec{} }, parts: "config session state",
			want: func(server *miniredis.Miniredis, err error) bool {
				return err == nil && strings.Contains(valuesOf(server), "PLAIN TEXT")
			},
		},
	} {
		for part := range strings.FieldsSeq(test.parts) {
			t.Run(option+"/"+part, func(t *testing.T) {
				t.Parallel()
				server := miniredis.RunT(t)
				o := optionsFor(server.Addr())
				test.set(&o)
				if err := writers[part](t, newPlugin(t, o)); !test.want(server, err) {
					t.Errorf("the option has no effect: got %v, and in Redis:\n%s", err, server.Dump())
				}
			})
		}
	}
}

func TestRequireEncryption_reaches_each_part_that_reads(t *testing.T) {
	t.Parallel()
	o := testOptions()
	plain := newPlugin(t, o)
	for _, write := range writers {
		testinfra.Must(t, write(t, plain))
	}
	o.Environment = environment(map[string]string{"REDIS_ENCRYPTION_KEYS": encryptionKeys, "REDIS_REQUIRE_ENCRYPTION": "true"})
	strict := newPlugin(t, o)
	session, err := opened(t, strict.Sessions).Open("a")
	testinfra.Must(t, err)

	errs := make(map[string]error)
	_, errs["config"] = opened(t, strict.Store).Get(t.Context(), redisstate.ID("a"))
	_, errs["metadata"] = opened(t, strict.Store).Metadata(t.Context(), "a")
	_, errs["session"] = session.Get(t.Context(), "a")
	for part, err := range errs {
		if !errors.Is(err, redisstate.ErrNotEncrypted) {
			t.Errorf("%s: got %v; want ErrNotEncrypted", part, err)
		}
	}
	if got, err := readState(t, strict, "loaded"); got != "loaded" {
		t.Errorf("got the state %.20q, %v; want it from the database", got, err)
	}
}

func TestPrefixes_reach_the_publisher_and_the_subscriber(t *testing.T) {
	t.Parallel()
	server := miniredis.RunT(t)
	o := optionsFor(server.Addr())
	o.Redis.Namespace, o.ChannelPrefix = "shop", "live."
	plugin := newPlugin(t, o)
	testinfra.Must(t, writers["event"](t, plugin))
	hub := opened(t, plugin.Subscriber)
	if events, err := hub.States(t.Context(), "a"); len(events) != 1 {
		t.Errorf("got %v, %v; want the event", events, err)
	}
	_, err := hub.Subscribe(t.Context(), "a")
	testinfra.Must(t, err)
	published, subscribed := opened(t, plugin.Publisher).Channel("a"), server.PubSubChannels("live.*")
	if !slices.Contains(subscribed, published) {
		t.Errorf("it publishes to %q and subscribes to %q; want one channel with the prefix", published, subscribed)
	}
}

func TestTelemetry_options_reach_each_part(t *testing.T) {
	t.Parallel()
	o := testOptions()
	spans, provider := telemetrytest.Spans(t)
	o.TracerProvider = provider
	plugin := newPlugin(t, o)
	ctx, parent := provider.Tracer("test").Start(t.Context(), "parent")
	defer parent.End()
	_, err := opened(t, plugin.Locks).Acquire(ctx, "a")
	testinfra.Must(t, err)
	_, err = opened(t, plugin.Subscriber).Subscribe(ctx, "a")
	testinfra.Must(t, err)
	_, err = opened(t, plugin.Publisher).Append(ctx, runningEvent)
	testinfra.Must(t, err)

	var names []string
	for _, span := range spans.Started() {
		names = append(names, span.Name())
	}
	for _, want := range []string{telemetry.SpanLockAcquire, telemetry.SpanSubscribe, telemetry.SpanPublish, "EVALSHA"} {
		if !slices.Contains(names, want) {
			t.Errorf("got the spans %q; want %s too", names, want)
		}
	}
	metrics := func() string { return wantStatus(t, plugin, "/metrics", http.StatusOK) }
	for _, series := range []string{`redis_activity_retries_total{`, `="acquired"} 1`, `="published"} 1`, `="received"} 1`} {
		testinfra.Eventually(t, "a metric with "+series, func() bool { return strings.Contains(metrics(), series) }, metrics)
	}
}

func TestLogger_reaches_each_part(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	o := optionsFor(server.Addr())
	log := captureLog(&o)
	plugin := newPlugin(t, o)
	lease, err := opened(t, plugin.Locks).Acquire(t.Context(), "a")
	testinfra.Must(t, err)
	_, err = opened(t, plugin.Subscriber).Subscribe(t.Context(), "a")
	testinfra.Must(t, err)

	server.FlushAll()
	_ = lease.Renew(t.Context()) // finds that the lock is lost
	server.Close()
	defer mini.Restart(t, server)
	testinfra.Must(t, opened(t, plugin.Publisher).Publish(runningEvent))
	for _, record := range []string{"lease lost", `pub/sub connection lost" op="notifier`, "cannot publish"} {
		testinfra.Eventually(t, "the log has "+record, func() bool { return strings.Contains(log.String(), record) }, log.String)
	}
}

func TestLockRenewEvery_renews_a_lease_long_before_its_end(t *testing.T) {
	t.Parallel()
	o := testOptions()
	o.LockTTL, o.LockRenewEvery = time.Hour, 50*time.Millisecond
	lease, err := opened(t, newPlugin(t, o).Locks).Acquire(t.Context(), "a")
	testinfra.Must(t, err)
	first := lease.Deadline()
	testinfra.Eventually(t, "a renewal", func() bool { return lease.Deadline().Sub(first) > 2*o.LockRenewEvery })
}

func TestMinBytes_is_the_threshold_of_the_client(t *testing.T) {
	t.Parallel()
	o := testOptions()
	o.ExternalPayloads.MinBytes = 5000
	var options client.Options
	testinfra.Must(t, newPlugin(t, o).ConfigureClient(t.Context(), client.PluginConfigureClientOptions{ClientOptions: &options}))
	if got := options.ExternalStorage.PayloadSizeThreshold; got != 5000 {
		t.Errorf("got the threshold %d; want 5000", got)
	}
}

func TestGatherer_is_what_the_handler_serves(t *testing.T) {
	t.Parallel()
	own := prometheus.NewRegistry()
	own.MustRegister(collectors.NewBuildInfoCollector())
	o := testOptions()
	o.Gatherer = own
	if got := wantStatus(t, newPlugin(t, o), "/metrics", http.StatusOK); !strings.Contains(got, "go_build_info") {
		t.Errorf("got %.200q; want the metrics of the Gatherer", got)
	}
}

func TestNil_registry_counts_as_unset(t *testing.T) {
	t.Parallel()
	var none *prometheus.Registry
	for name, registry := range map[string]*prometheus.Registry{"without-registerer": none, "with-registerer": prometheus.NewRegistry()} {
		o := testOptions()
		o.Registerer, o.Gatherer, o.Redis.Registerer = registry, none, none
		o.Redis.Name = name
		plugin := newPlugin(t, o)
		startWorker(t, plugin)
		testinfra.Eventually(t, "the metrics of the connection "+name, func() bool {
			return strings.Contains(wantStatus(t, plugin, "/metrics", http.StatusOK), name)
		})
	}
}

func TestName_labels_the_health_of_the_connection(t *testing.T) {
	t.Parallel()
	o := testOptions()
	o.Redis.Name = "shop"
	plugin := newPlugin(t, o)
	startWorker(t, plugin)
	metrics := func() string { return wantStatus(t, plugin, "/metrics", http.StatusOK) }
	testinfra.Eventually(t, "a state with the name", func() bool { return strings.Contains(metrics(), `="shop",state="up"}`) }, metrics)
}

func TestPauseAttempts_decides_whether_deadlines_of_activities_can_move(t *testing.T) {
	t.Parallel()
	for mode, want := range map[interceptors.Mode]int{interceptors.On: 1, interceptors.Off: 0} {
		o := testOptions()
		o.Pause.Attempts = mode
		var options client.Options
		testinfra.Must(t, newPlugin(t, o).ConfigureClient(t.Context(), client.PluginConfigureClientOptions{ClientOptions: &options}))
		if got := len(options.ContextPropagators); got != want {
			t.Errorf("%v: the client has %d propagators that move the deadline; want %d", mode, got, want)
		}
	}
}

func TestDrainTimeout_is_the_stop_timeout_unless_the_worker_has_one(t *testing.T) {
	t.Parallel()
	for _, own := range []time.Duration{0, time.Second} {
		o := testOptions()
		o.DrainTimeout = time.Minute
		options := sdkworker.Options{WorkerStopTimeout: own}
		testinfra.Must(t, newPlugin(t, o).ConfigureWorker(t.Context(), sdkworker.PluginConfigureWorkerOptions{WorkerOptions: &options}))
		if want := cmp.Or(own, o.DrainTimeout); options.WorkerStopTimeout != want {
			t.Errorf("got %v; want %v", options.WorkerStopTimeout, want)
		}
	}
}

// With the default timeouts, these calls succeed.
func TestTimeouts_end_a_call_before_a_slow_Redis_responds(t *testing.T) {
	t.Parallel()
	for option, call := range map[string]func(*testing.T, worker.Options) error{
		"StartTimeout": func(t *testing.T, o worker.Options) error {
			o.FailFast, o.StartTimeout = true, time.Millisecond
			return newWorker(t, newPlugin(t, o)).start()
		},
		"FlushTimeout": func(t *testing.T, o worker.Options) error {
			o.FlushTimeout = time.Millisecond
			plugin, err := worker.NewPlugin(o)
			testinfra.Must(t, err)
			testinfra.Must(t, opened(t, plugin.Publisher).Publish(runningEvent))
			return plugin.Close(t.Context())
		},
	} {
		t.Run(option, func(t *testing.T) {
			t.Parallel()
			proxy := faultproxy.Start(t, miniredis.RunT(t).Addr())
			proxy.Delay(200 * time.Millisecond)
			if err := call(t, optionsFor(proxy.Addr())); !errors.Is(err, redisstate.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v; want a timeout", err)
			}
		})
	}
}
