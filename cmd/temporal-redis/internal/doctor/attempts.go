package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/workflow"
)

const withoutExtension = "waits for Redis and locks count against an activity's timeouts"

// checkAttempts checks whether the server lets workers change the options of an activity. The request names an activity
// that does not exist, so a server that allows it responds "not found".
func checkAttempts(ctx context.Context, d *doctorCommand, c client.Client, version string) {
	missing := requestsAbout(c.WorkflowService(), d.TemporalNamespace, workflow.Execution{ID: doctorName}, "1")
	err := missing.extend(ctx)
	_, notFound := errors.AsType[*serviceerror.NotFound](err)
	_, off := errors.AsType[*serviceerror.Unimplemented](err)
	_, denied := errors.AsType[*serviceerror.PermissionDenied](err)
	switch {
	case err == nil, notFound:
		d.add(statusOK, "temporal", "attempts", "workers may change the options of activities, so a Redis outage uses no attempts")
	case off && isOldServer(version):
		d.add(statusWarn, "temporal", "attempts", "on Temporal %s, %s; use 1.28.1 or newer, "+
			"or set frontend.activityAPIsEnabled in the dynamic configuration of 1.28.0", version, withoutExtension)
	case off:
		d.add(statusWarn, "temporal", "attempts", "UpdateActivityOptions and UpdateActivityExecutionOptions are both unimplemented, so %s; "+
			"Temporal has supported such updates since 1.28.1, so check whether a proxy in front of the server blocks them", withoutExtension)
	case denied:
		d.add(statusWarn, "temporal", "attempts", "the server denies UpdateActivityOptions, so %s; "+
			"allow the workers UpdateActivityOptions, PauseActivity and UnpauseActivity", withoutExtension)
	default:
		d.add(statusWarn, "temporal", "attempts", "UpdateActivityOptions failed: %v; if it fails for workers too, %s; "+
			"check --temporal-namespace and the server's log", err, withoutExtension)
	}
}

// isOldServer reports whether a Temporal server of this version, with its default settings, counts
// waits for Redis and locks against each activity's StartToCloseTimeout. Versions before 1.28.1 do.
func isOldServer(version string) bool {
	var major, minor, patch int
	parsed, _ := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch)
	if parsed < 2 { // not even major and minor
		return false
	}
	return slices.Compare([]int{major, minor, patch}, []int{1, 28, 1}) < 0
}
