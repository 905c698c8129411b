package notifier

import "slices"

// unsentStart returns the newest start event of a workflow id that is still in the queue of this process's
// publisher, and so is missing from the log.
func (h *Hub) unsentStart(workflowID string) sighting {
	if h.publisher == nil {
		return sighting{}
	}
	q := h.publisher.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.backlogs[workflowID]
	if b == nil {
		return sighting{}
	}
	for _, e := range slices.Backward(b.entries()) {
		if e.OfWorkflow() && e.Status == StatusPending && e.RunID != "" {
			return sighting{state: new(e.Event), at: e.received}
		}
	}
	return sighting{}
}
