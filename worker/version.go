package worker

import (
	"slices"

	workerpb "go.temporal.io/api/worker/v1"
	"go.temporal.io/api/workflowservice/v1"
)

// Version is the version of this module. Workers report it to Temporal with the plugin's Name.
const Version = "1.1.0"

// addVersion adds the plugin's version to the heartbeats of workers, for which the SDK has no option.
func addVersion(request any) {
	heartbeats, _ := request.(*workflowservice.RecordWorkerHeartbeatRequest)
	for _, heartbeat := range heartbeats.GetWorkerHeartbeat() {
		at := slices.IndexFunc(heartbeat.GetPlugins(), func(p *workerpb.PluginInfo) bool { return p.GetName() == Name })
		if at >= 0 {
			heartbeat.Plugins = slices.Clone(heartbeat.GetPlugins()) // copy the slice, because the SDK reuses it
			heartbeat.Plugins[at] = &workerpb.PluginInfo{Name: Name, Version: Version}
		}
	}
}
