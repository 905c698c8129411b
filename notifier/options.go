package notifier

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// PublisherOptions are the settings of a publisher. The zero value works.
type PublisherOptions struct {
	// Namespace is the prefix of all keys. It may contain letters, digits and - . _ ~ : %.
	// Defaults to "temporal-redis".
	// In worker.Options.Events, the plugin overwrites this field; set worker.Options.Redis.Namespace instead.
	Namespace string
	// ChannelPrefix is the prefix of the channel names workflow:<id>, with the same characters.
	// Subscribers must have the same prefix. Defaults to none.
	// In worker.Options.Events, the plugin overwrites this field; set worker.Options.ChannelPrefix instead.
	ChannelPrefix string
	// Sharded publishes with SPUBLISH, so that a Cluster sends a message only to the nodes of its
	// slot, not to all. Subscribers must have the same setting. It needs a
	// *redis.ClusterClient. Defaults to false.
	// In worker.Options.Events, the plugin overwrites this field; set worker.Options.ShardedEvents instead.
	Sharded bool
	// LogLength is the number of events that the log of a workflow id keeps, 16 to 10,000.
	// Defaults to 500.
	LogLength int
	// SnapshotTasks is the number of tasks that the snapshot of a workflow id keeps, 16 to
	// 1,000,000. Above it, the oldest finished tasks are removed first. Defaults to 5,000.
	SnapshotTasks int
	// Retention is how long log and snapshot are kept after the last event, at least 1 s. The plugin keeps
	// those of open workflows.
	// Defaults to 24 h.
	Retention time.Duration
	// Buffer is the number of events that may wait in memory until they are sent, at least 16.
	// Above it, the publisher first drops all events but the last status of each task, then the
	// oldest ones. Defaults to 8192.
	Buffer int
	// MaxDataBytes is the largest size of Event.Data, 1 B to 1 MiB. Defaults to 16 KiB, and to 1 MiB for the stream
	// events of package compozy.
	MaxDataBytes int
	// Linger delays events so that those that follow soon share their round trip, at most 1 s. Defaults
	// to 0.
	Linger time.Duration
	// BusyLinger replaces Linger as long as each round trip has events of 4 or more workflow ids, at most
	// 1 s. A longer wait then saves Redis the most work. Defaults to Linger.
	BusyLinger time.Duration
	// Timeout bounds one round trip, at least 1 ms. Defaults to 3 s.
	Timeout time.Duration
	// DrainTimeout bounds Flush and Close if their context has no deadline, at least 1 ms.
	// Defaults to 5 s.
	// In worker.Options.Events, the plugin overwrites this field; set worker.Options.FlushTimeout instead.
	DrainTimeout time.Duration
	// Logger receives the start and the end of outages, and dropped events. Defaults to
	// slog.Default().
	// In worker.Options.Events, the plugin overwrites this field; set worker.Options.Logger instead.
	Logger *slog.Logger
	// Registerer registers the metrics. Defaults to prometheus.DefaultRegisterer.
	// In worker.Options.Events, the plugin overwrites this field; set worker.Options.Registerer instead.
	Registerer prometheus.Registerer
	// TracerProvider provides the tracer for spans. Defaults to otel.GetTracerProvider().
	// In worker.Options.Events, the plugin overwrites this field; set worker.Options.TracerProvider instead.
	TracerProvider trace.TracerProvider
}

// SubscriberOptions are the settings of a subscriber. The zero value works.
type SubscriberOptions struct {
	// Namespace is the prefix of all keys, as in PublisherOptions. Defaults to
	// "temporal-redis".
	Namespace string
	// ChannelPrefix is the prefix of the channel names, as in PublisherOptions. Defaults to none.
	ChannelPrefix string
	// Sharded subscribes with SSUBSCRIBE, with a connection for each workflow id.
	// Publishers must have the same setting. SubscribeAll then detects new workflows only every
	// CheckEvery. It needs a *redis.ClusterClient. Defaults to false.
	Sharded bool
	// Buffer is the number of events of a workflow id that are kept in memory for slow consumers,
	// 1 to 100,000. A subscription that needs older events reads the log in Redis. Defaults to
	// 1024.
	Buffer int
	// CheckEvery is how often a log is read if no message arrives, in case one was lost; at
	// least 10 ms. While the hub is busy with other reads, as with thousands of subscriptions, a log
	// is read up to 30 times less often, on average. Defaults to 2 s.
	CheckEvery time.Duration
	// ProbeEvery is how often a PING is sent on the pub/sub connection, at least 50 ms. If nothing
	// arrives for three times as long, the connection is replaced. Defaults to 1 s.
	ProbeEvery time.Duration
	// StatusEvery is the time without new events after which a status source is called (see
	// WithStatusSource), at least 10 ms. Defaults to 5 s. While the source reports no change, the time
	// between two calls doubles, up to 12 times StatusEvery. While the source fails or Redis is
	// unavailable, it is 2 s, or StatusEvery if that is shorter. While events arrive, the source is
	// called every 6 times StatusEvery. These times grow once the subscriptions of a hub would need more than
	// 20 calls a second; a shorter StatusEvery raises that bound in proportion.
	StatusEvery time.Duration
	// ConnectTimeout bounds how long Subscribe waits for Redis, at least 1 ms. Its context may expire
	// earlier. Defaults to 5 s.
	ConnectTimeout time.Duration
	// Timeout bounds one round trip, at least 1 ms. Defaults to 3 s.
	Timeout time.Duration
	// Logger receives the start and the end of outages, and gaps. Defaults to slog.Default().
	Logger *slog.Logger
	// Registerer registers the metrics. Defaults to prometheus.DefaultRegisterer.
	Registerer prometheus.Registerer
	// TracerProvider provides the tracer for spans. Defaults to otel.GetTracerProvider().
	TracerProvider trace.TracerProvider
}

func (o PublisherOptions) withDefaults() PublisherOptions {
	o.LogLength = cmp.Or(o.LogLength, 500)
	o.SnapshotTasks = cmp.Or(o.SnapshotTasks, 5000)
	o.Retention = cmp.Or(o.Retention, 24*time.Hour)
	o.Buffer = cmp.Or(o.Buffer, 8192)
	o.MaxDataBytes = cmp.Or(o.MaxDataBytes, 16<<10)
	o.Timeout = cmp.Or(o.Timeout, 3*time.Second)
	o.DrainTimeout = cmp.Or(o.DrainTimeout, 5*time.Second)
	return o
}

const defaultStatusEvery = 5 * time.Second

func (o SubscriberOptions) withDefaults() SubscriberOptions {
	o.Buffer = cmp.Or(o.Buffer, 1024)
	o.CheckEvery = cmp.Or(o.CheckEvery, 2*time.Second)
	o.ProbeEvery = cmp.Or(o.ProbeEvery, time.Second)
	o.StatusEvery = cmp.Or(o.StatusEvery, defaultStatusEvery)
	o.ConnectTimeout = cmp.Or(o.ConnectTimeout, 5*time.Second)
	o.Timeout = cmp.Or(o.Timeout, 3*time.Second)
	return o
}

// Validate checks all fields without connecting to Redis. The error names each invalid field and
// wraps [ErrInvalidOptions].
func (o PublisherOptions) Validate() error { return o.withDefaults().validate() }

// Validate checks all fields without connecting to Redis. The error names each invalid field and
// wraps [ErrInvalidOptions].
func (o SubscriberOptions) Validate() error { return o.withDefaults().validate() }

func (o PublisherOptions) validate() error {
	return invalidOptions("PublisherOptions",
		checkPrefixes(o.Namespace, o.ChannelPrefix),
		within("LogLength", o.LogLength, 16, 10_000),
		within("SnapshotTasks", o.SnapshotTasks, 16, 1_000_000),
		within("Retention", o.Retention, time.Second, maxDuration),
		within("Buffer", o.Buffer, 16, 100_000_000),
		within("MaxDataBytes", o.MaxDataBytes, 1, maxDataBytes),
		within("Linger", o.Linger, 0, time.Second),
		within("BusyLinger", o.BusyLinger, 0, time.Second),
		within("Timeout", o.Timeout, time.Millisecond, maxDuration),
		within("DrainTimeout", o.DrainTimeout, time.Millisecond, maxDuration),
	)
}

func (o SubscriberOptions) validate() error {
	return invalidOptions("SubscriberOptions",
		checkPrefixes(o.Namespace, o.ChannelPrefix),
		within("Buffer", o.Buffer, 1, 100_000),
		within("CheckEvery", o.CheckEvery, 10*time.Millisecond, maxDuration),
		within("ProbeEvery", o.ProbeEvery, 50*time.Millisecond, maxDuration),
		within("StatusEvery", o.StatusEvery, 10*time.Millisecond, maxDuration),
		within("ConnectTimeout", o.ConnectTimeout, time.Millisecond, maxDuration),
		within("Timeout", o.Timeout, time.Millisecond, maxDuration),
	)
}

// checkClient checks the client that a constructor gets.
func checkClient(caller string, client redis.UniversalClient, sharded bool) error {
	if client == nil {
		return fmt.Errorf("notifier: %w: %s needs a client", ErrInvalidOptions, caller)
	}
	if _, isRing := client.(*redis.Ring); isRing {
		return fmt.Errorf("notifier: %w: the client given to %s is a redis.Ring, whose servers do not share events; "+
			"use a Client or a ClusterClient", ErrInvalidOptions, caller)
	}
	if _, ok := client.(*redis.ClusterClient); sharded && !ok {
		return fmt.Errorf("notifier: %w: Sharded needs a *redis.ClusterClient, not a %T; leave it false", ErrInvalidOptions, client)
	}
	return nil
}

func checkPrefixes(namespace, channelPrefix string) error {
	_, errNamespace := keys.NewSpace(namespace, "")
	_, errChannel := keys.NewSpace("", channelPrefix)
	return errors.Join(errNamespace, errChannel)
}

// maxDataBytes is the largest accepted MaxDataBytes.
const maxDataBytes = 1 << 20

// maxDuration is the largest accepted duration. Redis accepts it as a TTL.
const maxDuration = 10 * 365 * 24 * time.Hour

func within[T int | time.Duration](field string, value, low, high T) error {
	if value < low || value > high {
		return fmt.Errorf("%s is %v; use %v to %v", field, value, low, high)
	}
	return nil
}

func invalidOptions(what string, errs ...error) error {
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("notifier: %w: %s: %w", ErrInvalidOptions, what, err)
	}
	return nil
}

func newTelemetry(l *slog.Logger, r prometheus.Registerer, t trace.TracerProvider) (*telemetry.Telemetry, error) {
	tel, err := telemetry.New(telemetry.Config{Logger: l, Registerer: r, TracerProvider: t})
	if err != nil {
		return nil, fmt.Errorf("notifier: %w", err)
	}
	return tel, nil
}
