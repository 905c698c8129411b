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
