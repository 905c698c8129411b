package worker_test

import (
	"testing"

	workerpb "go.temporal.io/api/worker/v1"
	"go.temporal.io/api/workflowservice/v1"

	"github.com/compozy/temporal-redis/worker"
)

func TestHeartbeats_of_workers_have_the_plugins_version(t *testing.T) {
	t.Parallel()
	heartbeat := &workerpb.WorkerHeartbeat{Plugins: []*workerpb.PluginInfo{{Name: "another"}, {Name: worker.Name}}}
	worker.AddVersion(&workflowservice.RecordWorkerHeartbeatRequest{WorkerHeartbeat: []*workerpb.WorkerHeartbeat{heartbeat}})
	if plugins := heartbeat.GetPlugins(); plugins[0].GetVersion() != "" || plugins[1].GetVersion() != worker.Version {
		t.Errorf("got %v; want version %s for this plugin only", plugins, worker.Version)
	}
}

func TestOldServer_is_true_before_1_28_1(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]bool{"1.27.2": true, "1.28.0": true, "1.28.1": false, "1.29.1-rc": false, "2.0": false, "": false} {
		if got := worker.OldServer(version); got != want {
			t.Errorf("%q: got %v; want %v", version, got, want)
		}
	}
}
