package payloads

import (
	"sync"
	"time"

	"go.temporal.io/sdk/converter"
)

// maxTaskTime is the longest timeout that Temporal allows for a workflow task. A task without a response is forgotten after it.
const maxTaskTime = 2 * time.Minute

// rememberTooLarge is how long a process remembers that a task was too large, unless it completes the task itself. It cannot
// know whether another worker has completed the task. Temporal retries a workflow task after about ten minutes at most.
const rememberTooLarge = 15 * time.Minute

// workflowKey identifies a workflow. The response to a workflow task does not name its run.
type workflowKey struct{ namespace, id string }

func keyOf(target converter.StorageDriverTargetInfo) workflowKey {
	workflow, _ := target.(converter.StorageDriverWorkflowInfo)
	return workflowKey{workflow.Namespace, workflow.WorkflowID}
}

// workflowTasks connects the requests that taskInterceptor sees with the payloads that the driver sees.
// It is safe for concurrent use.
type workflowTasks struct {
	mu        sync.Mutex
	open      map[string]openTask // by task token; only retries, and tasks with queries
	workflows recentMap[workflowKey, taskState]
}

// openTask is a workflow task that has no response yet.
type openTask struct {
	workflow          workflowKey
	hasQuery, isRetry bool
	expiry            *time.Timer
}

// taskState is what a process knows about the current tasks of a workflow.
type taskState struct {
	withQuery, retries int // how many open tasks have a query, and how many are retries
	kept               keptPayloads
	tooLarge           tooLargeTask
}

// keptPayloads describes the large payloads that the driver has left in the response to a workflow task.
type keptPayloads struct {
	run        converter.StorageDriverTargetInfo
	bytes      int // their total size, which may be too high after concurrent queries
	forQueries int // the part of bytes that is assumed to be query results, which historyBudget does not count
}

// tooLargeTask is a task whose response was too large only because of keptPayloads.
type tooLargeTask struct {
	run   converter.StorageDriverTargetInfo
	token string
	at    time.Time
}

// begin notes a task until end is called with its token, or until maxTaskTime is over.
func (w *workflowTasks) begin(token string, task openTask) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, isKnown := w.open[token]; isKnown { // the connection has the interceptor twice
		return
	}
	task.expiry = time.AfterFunc(maxTaskTime, func() { w.end(token) })
	w.open[token] = task
	w.count(task, +1)
}

// end forgets a task, and returns its workflow. The result is zero if begin has not noted the task.
func (w *workflowTasks) end(token string) workflowKey {
	w.mu.Lock()
	defer w.mu.Unlock()
	task, isKnown := w.open[token]
	if isKnown {
		task.expiry.Stop()
		delete(w.open, token)
		w.count(task, -1)
	}
	return task.workflow
}

// endQuery forgets a task that has only a query, and the result of that query.
func (w *workflowTasks) endQuery(token string) {
	w.update(w.end(token), func(s *taskState) {
		if s.withQuery == 0 { // otherwise the results may belong to a concurrent task, which needs the count if it is too large
			s.kept.bytes -= s.kept.forQueries
		}
		s.kept.forQueries = 0
		if s.kept.bytes == 0 { // otherwise a concurrent task has payloads
			s.kept = keptPayloads{}
		}
	})
}

// count adds change to the counts of a workflow's open tasks. It stops at 0, because w.workflows may have evicted the
// workflow since the task was counted. The caller holds mu.
func (w *workflowTasks) count(task openTask, change int) {
	state := w.workflows.load(task.workflow)
	if task.hasQuery {
		state.withQuery = max(state.withQuery+change, 0)
	}
	if task.isRetry {
		state.retries = max(state.retries+change, 0)
	}
	w.workflows.set(task.workflow, state)
}

func (w *workflowTasks) hasQuery(target converter.StorageDriverTargetInfo) bool {
	return w.stateOf(keyOf(target)).withQuery > 0
}

func (w *workflowTasks) isRetry(r route) bool {
	return r.isOfTask && w.stateOf(keyOf(r.sender)).retries > 0
}

func (w *workflowTasks) wasTooLarge(run converter.StorageDriverTargetInfo) bool {
	task := w.stateOf(keyOf(run)).tooLarge
	return task.run == run && time.Since(task.at) < rememberTooLarge
}

// takeForQuery reports whether a query's result fits into the response to an open task, and counts it if so.
func (w *workflowTasks) takeForQuery(run converter.StorageDriverTargetInfo, bytes int) (fits bool) {
	w.update(keyOf(run), func(s *taskState) {
		fits = bytes <= roomInHistory && s.kept.forQueries+bytes <= s.withQuery*roomInRequest
		if fits {
			s.kept.forQueries += bytes
		}
	})
	return fits
}

// notePayload notes that the driver has left a payload in the response to a task of this run.
func (w *workflowTasks) notePayload(run converter.StorageDriverTargetInfo, bytes int) {
	w.update(keyOf(run), func(s *taskState) {
		s.kept.run = run
		s.kept.bytes += bytes
	})
}

func (w *workflowTasks) stateOf(workflow workflowKey) taskState {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.workflows.load(workflow)
}

func (w *workflowTasks) update(workflow workflowKey, change func(*taskState)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	state := w.workflows.load(workflow)
	change(&state)
	w.workflows.set(workflow, state)
}
