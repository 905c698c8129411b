//go:build integration && chaos

package chaos

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
)

// A round with a rate limit has one app, which gets a backlog of further flows during the fault. If its workers let all of those
// activities wait, they would need about twice the requests that Temporal allows. The limit is the real server's, because the
// server ranks requests by their kind, and a mock that rejects them at random would miss the faults that follow from that.
const (
	requestsPerSecond               = 30
	backlogFlows, backlogActivities = 24, 10 // activities of each flow

	// rateLimitFault is twice the activities' start-to-close timeout, so a waiting attempt has to get more time repeatedly.
	rateLimitFault = time.Minute
	// rateLimitDrainTimeout lets a stopping worker requeue the whole backlog, with up to six requests for each activity.
	rateLimitDrainTimeout = 2 * time.Minute
)

var throttledRequests atomic.Int64 // of workers

func isThrottled(err error) bool {
	exhausted, ok := errors.AsType[*serviceerror.ResourceExhausted](serviceerror.FromStatus(serviceerror.ToStatus(err)))
	return ok && exhausted.Cause == enums.RESOURCE_EXHAUSTED_CAUSE_RPS_LIMIT
}

// addBacklog adds flows that start in the first seconds of the fault. All their activities wait for Redis concurrently, and
// have no attempt to spare.
func (a *app) addBacklog(d dice) {
	for range backlogFlows {
		f := &flow{app: a, id: fmt.Sprint(a.name, "w", len(a.flows)), gate: "start", moment: "early", end: "complete",
			jitter: time.Duration(1000+d.IntN(4000)) * time.Millisecond}
		features := slices.Concat([]string{"config", "pause", "session"}, d.some(0.3, []string{"heartbeat"}))
		all := &step{flow: f, id: f.id + ".0", kind: "backlog"}
		for n := range backlogActivities {
			all.steps = append(all.steps, &step{flow: f, id: fmt.Sprint(all.id, ".", n), kind: "activity", features: features, limitsAttempts: true})
		}
		f.steps = []*step{all}
		a.flows = append(a.flows, f)
	}
}

// backlogTask is an attempt of the backlog that a worker has received.
type backlogTask struct {
	stepID     string
	deadline   time.Time   // without any extension
	needsRetry atomic.Bool // the last try to report it was throttled, and there was time for another
}

var backlogTasks sync.Map // by task token

func noteBacklogTask(task *workflowservice.PollActivityTaskQueueResponse) {
	if s := steps[task.GetActivityId()]; s != nil && s.flow.steps[0].kind == "backlog" {
		deadline := time.Now().Add(s.activityOptions().StartToCloseTimeout) // the plugin has already replaced the task's timeouts
		backlogTasks.Store(string(task.GetTaskToken()), &backlogTask{stepID: s.id, deadline: deadline})
	}
}

// noteBacklogReport records a try to report an attempt. A worker may give up once Temporal times the attempt out.
func noteBacklogReport(token []byte, err error) {
	if value, ok := backlogTasks.Load(string(token)); ok {
		task := value.(*backlogTask)
		task.needsRetry.Store(isThrottled(err) && time.Until(task.deadline) > 2*time.Second)
	}
}

// checkRateLimit checks that the workers have reached the limit, and that they have given up no report about the backlog. A
// lost requeue only delays these activities by 30 s, which no other check notices. It would strand one with a long timeout.
func (r *round) checkRateLimit() {
	if throttledRequests.Load() == 0 && *onlyFlag == "" {
		report("rate limit", r, "Temporal has throttled no request of a worker, so the round proves nothing")
	}
	var lost []string
	for _, value := range backlogTasks.Range {
		if task := value.(*backlogTask); task.needsRetry.Load() {
			lost = append(lost, task.stepID)
		}
	}
	if len(lost) > 0 {
		slices.Sort(lost)
		report("lost report", r, "workers have given up %d throttled reports before their deadlines, of %v", len(lost), lost)
	}
}
