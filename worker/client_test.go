package worker

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	workerpb "go.temporal.io/api/worker/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"

	"github.com/compozy/temporal-redis/redisstate"
)

// unstarted returns a plugin whose log can be read while nothing else uses it.
func unstarted(t *testing.T, environment map[string]string) (*Plugin, *bytes.Buffer) {
	t.Helper()
	log := new(bytes.Buffer)
	plugin, err := NewPlugin(Options{
		Redis: redisstate.Options{URL: "embedded://"}, Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.NewTextHandler(log, nil)),
		Environment: func(name string) (string, bool) { return environment[name], environment[name] != "" },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = plugin.Close(t.Context()) })
	return plugin, log
}

func TestClient_that_is_dialed_too_late_is_told_so(t *testing.T) {
	t.Parallel()
	plugin, _ := unstarted(t, nil)
	if _, err := plugin.Store(t.Context()); err != nil {
		t.Fatal(err)
	}
	err := plugin.ConfigureClient(t.Context(), client.PluginConfigureClientOptions{ClientOptions: &client.Options{Namespace: "orders"}})
	if err == nil || !strings.Contains(err.Error(), "call client.Dial before") {
		t.Errorf("got %v; want the advice to dial first", err)
	}
}

func TestClient_with_a_converter_of_its_own_is_warned_of_plain_configs_once(t *testing.T) {
	t.Parallel()
	own := converter.NewCodecDataConverter(converter.GetDefaultDataConverter())
	for name, test := range map[string]struct {
		converter converter.DataConverter
		keys      string
		warnings  int
	}{
		"no converter":             {},
		"the default one":          {converter: converter.GetDefaultDataConverter()},
		"its own":                  {converter: own, warnings: 1},
		"its own, and Redis' keys": {converter: own, keys: "k:" + strings.Repeat("A", 43) + "="},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			plugin, log := unstarted(t, map[string]string{"REDIS_ENCRYPTION_KEYS": test.keys})
			for range 2 {
				options := client.PluginConfigureClientOptions{ClientOptions: &client.Options{DataConverter: test.converter}}
				if err := plugin.ConfigureClient(t.Context(), options); err != nil {
					t.Fatal(err)
				}
			}
			if got := strings.Count(log.String(), "plain text"); got != test.warnings {
				t.Errorf("got %d warnings; want %d", got, test.warnings)
			}
		})
	}
}

func TestHeartbeats_of_workers_have_the_plugins_version(t *testing.T) {
	t.Parallel()
	heartbeat := &workerpb.WorkerHeartbeat{Plugins: []*workerpb.PluginInfo{{Name: "another"}, {Name: Name}}}
	addVersion(&workflowservice.RecordWorkerHeartbeatRequest{WorkerHeartbeat: []*workerpb.WorkerHeartbeat{heartbeat}})
	if plugins := heartbeat.GetPlugins(); plugins[0].GetVersion() != "" || plugins[1].GetVersion() != Version {
		t.Errorf("got %v; want version %s for this plugin only", plugins, Version)
	}
}
