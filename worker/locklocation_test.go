package worker_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// lockLocations returns the series of redis_locks_info as "prefix | addresses | database".
func lockLocations(t *testing.T, registry prometheus.Gatherer) (all []string) {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		if family.GetName() != "redis_locks_info" {
			continue
		}
		for _, series := range family.GetMetric() {
			var values []string
			for _, label := range series.GetLabel() {
				values = append(values, label.GetValue())
			}
			if value := series.GetGauge().GetValue(); value != 1 {
				t.Errorf("%v: got %v; want 1", values, value)
			}
			all = append(all, strings.Join(values, " | "))
		}
	}
	return all
}

// pluginWithLocks returns a plugin whose lock manager is in use. It sends nothing to Redis.
func pluginWithLocks(t *testing.T, o worker.Options) *worker.Plugin {
	t.Helper()
	plugin := newPlugin(t, o)
	if _, err := plugin.Locks(t.Context()); err != nil {
		t.Fatal(err)
	}
	return plugin
}

func TestLocksInfo_has_the_addresses_the_database_and_the_prefix(t *testing.T) {
	t.Parallel()
	addresses := []string{closedAddress(t), closedAddress(t), closedAddress(t)}
	slices.Sort(addresses)
	fill := strings.NewReplacer("$A", addresses[0], "$B", addresses[1], "$C", addresses[2], "$DIR", t.TempDir(),
		"$PORT", strings.TrimPrefix(addresses[0], "127.0.0.1:"), "$SECRET", canary).Replace
	own := func(client redis.UniversalClient) redisstate.Options {
		t.Cleanup(func() { _ = client.Close() })
		return redisstate.Options{Client: client}
	}
	for name, test := range map[string]struct {
		redis    redisstate.Options
		lockURLs string
		want     string
	}{
		"credentials":        {redis: redisstate.Options{URL: "redis://user:$SECRET@$A"}, want: "$A | 0"},
		"a database":         {redis: redisstate.Options{URL: "redis://$A/3"}, want: "$A | 3"},
		"a parameter":        {redis: redisstate.Options{URL: "redis://$A?db=3"}, want: "$A | 3"},
		"uppercase":          {redis: redisstate.Options{URL: "redis://LocalHost:$PORT"}, want: "localhost:$PORT | 0"},
		"seeds of a Cluster": {redis: redisstate.Options{URL: "redis+cluster://$C,$A,$B,$A"}, want: "$A,$B,$C | 0"},
		"sentinels":          {redis: redisstate.Options{URL: "redis+sentinel://:$SECRET@$B,$A/main/2"}, want: "$A,$B/main | 2"},
		"SentinelMaster":     {redis: redisstate.Options{URL: "redis+sentinel://$A/main", SentinelMaster: "other"}, want: "$A/other | 0"},
		"a path of no UTF-8": {redis: redisstate.Options{URL: "unix://$DIR/R%ff"}, want: "unix://$DIR/R\uFFFD | 0"},
		"lock masters": {
			redis:    redisstate.Options{URL: "redis://$A/7"},
			lockURLs: "redis://$C/1 redis://:$SECRET@$A redis://$B", want: "$A $B $C | 0 0 1",
		},
		"the program's client": {redis: own(redis.NewClient(&redis.Options{Addr: fill("$A"), DB: 3, Password: canary})), want: "$A | 3"},
		"its Cluster client":   {redis: own(redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{fill("$B"), fill("$A")}})), want: "$A,$B | 0"},
		"its failover client": {
			redis: own(redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "main", SentinelAddrs: addresses, DB: 3})),
			want:  "failoverclient | 3",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, registry := testOptions(), prometheus.NewRegistry()
			o.Registerer, o.Redis, o.LockURLs = registry, test.redis, strings.Fields(fill(test.lockURLs))
			o.Redis.URL, o.TemporalNamespace = fill(o.Redis.URL), "shop"
			pluginWithLocks(t, o)
			if got, want := lockLocations(t, registry), "temporal-redis:shop | "+fill(test.want); !slices.Equal(got, []string{want}) {
				t.Errorf("got %q; want %q", got, want)
			}
		})
	}
}

func TestLocksInfo_tells_the_embedded_Redis_of_two_processes_apart(t *testing.T) {
	t.Parallel()
	o, registry := testOptions(), prometheus.NewRegistry()
	o.Registerer = registry
	pluginWithLocks(t, o)
	if got := lockLocations(t, registry); len(got) != 1 || !strings.HasSuffix(got[0], fmt.Sprintf("/%d | 0", os.Getpid())) {
		t.Errorf("got %q; want the id of the process", got)
	}
}

func TestLocksInfo_follows_the_plugins_of_a_registry(t *testing.T) {
	t.Parallel()
	o, registry := testOptions(), prometheus.NewRegistry()
	o.Registerer = registry
	open := func(prefix string) *worker.Plugin {
		o.Redis.Namespace = prefix
		return pluginWithLocks(t, o)
	}
	closeAll := func(plugins ...*worker.Plugin) {
		for _, plugin := range plugins {
			if err := plugin.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := func(when string, prefixes ...string) {
		t.Helper()
		var got []string
		for _, location := range lockLocations(t, registry) {
			got = append(got, strings.Fields(location)[0])
		}
		if !slices.Equal(got, prefixes) {
			t.Errorf("%s: got %q; want %q", when, got, prefixes)
		}
	}

	if _, err := newPlugin(t, o).Store(t.Context()); err != nil {
		t.Fatal(err)
	}
	want("with a plugin that takes no locks")
	first, twin, other := open("a"), open("a"), open("b")
	want("with three plugins", "a", "b")
	closeAll(first, first, other)
	want("with only the twin", "a")
	closeAll(twin)
	want("after all have closed")
	open("b")
	want("with a new plugin", "b")
}

func TestLocksInfo_does_not_stop_a_worker_if_the_registry_rejects_it(t *testing.T) {
	t.Parallel()
	withSameName := prometheus.NewRegistry()
	withSameName.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "redis_locks_info", Help: "The program's own."}))
	for name, registerer := range map[string]prometheus.Registerer{
		"the same name":  withSameName,
		"the same label": prometheus.WrapRegistererWith(prometheus.Labels{"key_prefix": "shop"}, prometheus.NewRegistry()),
	} {
		o := testOptions()
		o.Registerer = registerer
		log := captureLog(&o)
		startWorker(t, newPlugin(t, o))
		if !strings.Contains(log.String(), "redis_locks_info is not exported") {
			t.Errorf("%s: got the log %q; want a warning", name, log)
		}
	}
}

func TestStart_exports_and_logs_once_where_the_locks_are(t *testing.T) {
	t.Parallel()
	address, registry := closedAddress(t), prometheus.NewRegistry()
	o := optionsFor(":" + canary + "@" + address + "/4")
	o.Registerer = registry
	log := captureLog(&o)
	plugin := newPlugin(t, o)
	startWorker(t, plugin)
	startWorker(t, plugin)

	want := "lock_addresses=" + address + " lock_database=4 key_prefix=temporal-redis:default\n"
	if strings.Count(log.String(), want) != 1 || strings.Contains(log.String(), canary) {
		t.Errorf("got the log\n%swant %q once, and no password", log, want)
	}
	if got := lockLocations(t, registry); len(got) != 1 {
		t.Errorf("got %q; want one series", got)
	}
}
