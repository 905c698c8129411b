package worker_test

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// labeledRegisterer is a Registerer that Go cannot compare.
type labeledRegisterer struct {
	prometheus.Registerer
	prometheus.Labels
}

func TestPlugin_warns_once_of_fields_of_Events_that_it_overwrites(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*worker.Options)
		want   string // the end of the warning, or "" for none
	}{
		"none is set": {change: func(o *worker.Options) { o.Events.LogLength = 100 }},
		"one differs": {
			change: func(o *worker.Options) { o.Events.ChannelPrefix = "team" },
			want:   `fields=Events.ChannelPrefix remedy="set Options.ChannelPrefix instead"`,
		},
		"all differ": {
			change: func(o *worker.Options) {
				o.Events = notifier.PublisherOptions{
					Namespace: "other", ChannelPrefix: "team", Sharded: true, DrainTimeout: time.Minute, Logger: slog.Default(),
					Registerer: prometheus.NewRegistry(), TracerProvider: &noop.TracerProvider{},
				}
			},
			want: `fields="Events.Namespace, Events.ChannelPrefix, Events.Sharded, Events.DrainTimeout, Events.Logger, Events.Registerer, ` +
				`Events.TracerProvider" remedy="set Options.Redis.Namespace, Options.ChannelPrefix, Options.ShardedEvents, ` +
				`Options.FlushTimeout, Options.Logger, Options.Registerer, Options.TracerProvider instead"`,
		},
		"they have the values that the plugin uses": {change: func(o *worker.Options) {
			o.ChannelPrefix = "team"
			o.Events = notifier.PublisherOptions{
				Namespace: "temporal-redis:default", ChannelPrefix: "team", DrainTimeout: worker.DefaultFlushTimeout, Logger: o.Logger,
				Registerer: o.Registerer, TracerProvider: otel.GetTracerProvider(),
			}
		}},
		"a value cannot be compared": {change: func(o *worker.Options) {
			o.Registerer = labeledRegisterer{Registerer: o.Registerer}
			o.Events.Registerer = o.Registerer
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := testOptions()
			log := captureLog(&o)
			test.change(&o)
			plugin := newPlugin(t, o)
			startWorker(t, plugin)
			startWorker(t, plugin)

			warnings := strings.Count(log.String(), "ignores some fields of Options.Events")
			if test.want == "" && warnings > 0 {
				t.Errorf("got a warning; want none:\n%s", log)
			}
			if test.want != "" && (warnings != 1 || !strings.Contains(log.String(), test.want)) {
				t.Errorf("got %d warnings; want one with %s:\n%s", warnings, test.want, log)
			}
		})
	}
}

// The handler's call is Close, which also shows that a worker does not start on a plugin that was closed meanwhile.
func TestPlugin_can_be_called_by_the_log_handler_while_it_opens(t *testing.T) {
	t.Parallel()
	var plugin *worker.Plugin
	var hasWarned, isClosed atomic.Bool
	o := testOptions()
	o.Events.ChannelPrefix = "overwritten"
	o.Logger = telemetrytest.LoggerFunc(func() {
		if !hasWarned.Swap(true) {
			go func() { isClosed.Store(plugin.Close(t.Context()) == nil) }()
			testinfra.Eventually(t, "the handler's call has returned", isClosed.Load)
		}
	})
	plugin = newPlugin(t, o)

	if err := newWorker(t, plugin).start(); !errors.Is(err, worker.ErrClosed) {
		t.Errorf("got %v; want ErrClosed", err)
	}
}
