package activitytask

import (
	"sync"

	"go.temporal.io/sdk/client"
)

// slotsUsedGauge is the SDK's gauge of the tasks that a worker has.
const slotsUsedGauge = "temporal_worker_task_slots_used"

// CorrectSlotsUsed wraps a client's metrics handler, so that the SDK's gauge of used activity slots leaves out
// the attempts that wait. An autoscaler would otherwise take a worker whose attempts wait for a busy one.
func CorrectSlotsUsed(handler client.MetricsHandler) client.MetricsHandler {
	if _, isWrapped := handler.(clientMetrics); isWrapped || handler == nil {
		return handler
	}
	return clientMetrics{handler}
}

// clientMetrics wraps a client's metrics handler, in order to notice when the SDK derives an activity worker's handler from it.
type clientMetrics struct{ client.MetricsHandler }

func (m clientMetrics) WithTags(tags map[string]string) client.MetricsHandler {
	tagged := m.MetricsHandler.WithTags(tags)
	has := func(tag string) bool { return tags[tag] != "" && tags[tag] != "none" }
	switch {
	case tags["worker_type"] == "ActivityWorker":
		return &workerMetrics{MetricsHandler: tagged, gauge: tagged.Gauge(slotsUsedGauge)}
	case has("worker_type"), has("workflow_type"), has("activity_type"):
		return tagged
	}
	return clientMetrics{tagged}
}

// Unwrap lets the SDK's contrib packages find their own handler.
func (m clientMetrics) Unwrap() client.MetricsHandler { return m.MetricsHandler }

// workerMetrics is the handler of one activity worker, and its gauge of used slots.
type workerMetrics struct {
	client.MetricsHandler
	gauge client.MetricsGauge

	mu             sync.Mutex
	tasks, waiting float64
}

func (m *workerMetrics) Gauge(name string) client.MetricsGauge {
	if name == slotsUsedGauge {
		return m
	}
	return m.MetricsHandler.Gauge(name)
}

func (m *workerMetrics) Unwrap() client.MetricsHandler { return m.MetricsHandler }

// Update receives the SDK's count of used slots, and sets the gauge to that count minus the waiting attempts.
func (m *workerMetrics) Update(tasks float64) { m.set(&m.tasks, tasks) }

func (m *workerMetrics) set(field *float64, value float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	*field = value
	m.gauge.Update(max(m.tasks-m.waiting, 0))
}

// reportWaiting tells the handler of an activity worker how many of its attempts wait.
func reportWaiting(handler client.MetricsHandler, waiting int) {
	for {
		switch h := handler.(type) {
		case *workerMetrics:
			h.set(&h.waiting, float64(waiting))
			return
		case interface{ Unwrap() client.MetricsHandler }: // the SDK's own wrapper
			handler = h.Unwrap()
		default:
			return
		}
	}
}
