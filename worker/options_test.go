package worker_test

import (
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/worker"
)

func TestNewPlugin_rejects_invalid_options(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*worker.Options)
		want   []string // in the error
	}{
		"no URL": {
			change: func(o *worker.Options) { o.Redis.URL = "" },
			want:   []string{"REDIS_URL", "embedded://"},
		},
		"an unknown scheme": {
			change: func(o *worker.Options) { o.Redis.URL = "http://localhost" },
			want:   []string{"scheme"},
		},
		"a lock below 1 s": {
			change: func(o *worker.Options) { o.LockTTL = time.Nanosecond },
			want:   []string{"LockTTL", "TTL is 1ns", "at least 1s"},
		},
		"long renewals": {
			change: func(o *worker.Options) { o.LockTTL, o.LockRenewEvery = 4*time.Second, 3*time.Second },
			want:   []string{"LockRenewEvery", "RenewEvery is 3s", "half of TTL (2s)"},
		},
		"negative renewals": {
			change: func(o *worker.Options) { o.LockRenewEvery = -time.Nanosecond },
			want:   []string{"RenewEvery is -1ns"},
		},
		"a quarantine shorter than a lease": {
			change: func(o *worker.Options) { o.LockQuarantine = time.Second },
			want:   []string{"LockQuarantine"},
		},
		"a short flush": {
			change: func(o *worker.Options) { o.FlushTimeout = time.Nanosecond },
			want:   []string{"FlushTimeout", "is 1ns", "use 1ms"},
		},
		"a negative drain": {
			change: func(o *worker.Options) { o.DrainTimeout = -time.Nanosecond },
			want:   []string{"DrainTimeout"},
		},
		"an invalid policy": {
			change: func(o *worker.Options) { o.Policies = map[string]interceptors.Policy{"x": {Lock: 9}} },
			want:   []string{`"x"`, "Lock"},
		},
		"several mistakes together": {
			change: func(o *worker.Options) {
				o.DrainTimeout = -time.Nanosecond
				o.FlushTimeout = -time.Nanosecond
				o.RetryDelay = time.Microsecond
			},
			want: []string{"DrainTimeout", "FlushTimeout", "RetryDelay"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := testOptions()
			test.change(&o)
			_, err := worker.NewPlugin(o)
			wantErrorWith(t, err, test.want...)
			if !errors.Is(err, worker.ErrInvalidOptions) {
				t.Errorf("got %v; want ErrInvalidOptions", err)
			}
		})
	}
}

func TestNewPlugin_rejects_a_registry_in_which_the_name_of_a_metric_is_taken(t *testing.T) {
	t.Parallel()
	const name = "redis_lock_contention_total"
	o := testOptions()
	o.Registerer = prometheus.NewRegistry()
	o.Registerer.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: "The program's own metric."}))

	_, err := worker.NewPlugin(o)
	wantErrorWith(t, err, name)
	if !errors.Is(err, worker.ErrInvalidOptions) || !errors.Is(err, interceptors.ErrInvalidOptions) {
		t.Errorf("got %v; want the ErrInvalidOptions of both packages", err)
	}
}

func TestNewPlugin_reports_mistakes_of_the_environment_with_the_others(t *testing.T) {
	t.Parallel()
	o := testOptions()
	o.Redis.URL = ""
	o.DrainTimeout = -time.Nanosecond
	o.Environment = environment(map[string]string{"REDIS_URL": "redis://localhost", "REDIS_PASSWORD": canary, "REDIS_TLS": "perhaps"})

	_, err := worker.NewPlugin(o)
	wantErrorWith(t, err, "REDIS_TLS", "DrainTimeout")
	wantNoCanary(t, err)
}
