package keys

// Config is the key of a config's current content.
func (s Space) Config(id string) string { return s.prefix + "config:" + Escape(id) }

// ConfigAt is the key of overwritten content, which older refs still name by its digest.
func (s Space) ConfigAt(id, digest string) string { return s.Config(id) + "@" + digest }

// ConfigID is the inverse of Config. It returns false for all other keys, those of ConfigAt
// included.
func (s Space) ConfigID(key string) (string, bool) { return idIn(key, s.prefix+"config:", "") }

// WorkflowIndex is the key of the sorted set with the ids of a workflow's configs.
func (s Space) WorkflowIndex(workflowID string) string {
	return s.prefix + "index:" + Escape(workflowID)
}

// WorkflowPreviousIndex is the key of the sorted set that lists overwritten contents of a
// workflow's configs.
func (s Space) WorkflowPreviousIndex(workflowID string) string {
	return s.WorkflowIndex(workflowID) + "@aside"
}

// Invalidation is the channel on which writers publish that a config was overwritten or
// deleted.
func (s Space) Invalidation() string { return s.prefix + "invalidate" }

// Metadata is the key of metadata.
func (s Space) Metadata(name string) string { return s.prefix + "metadata:" + Escape(name) }

// State is the key of a cached state. kind is a fixed word. It shares its slot with
// StateGuard and StateChanges.
func (s Space) State(kind, id string) string { return s.tagged("state:"+kind, id) }

// StateGuard is the key of the guard, which determines whether a cached state is valid.
func (s Space) StateGuard(kind, id string) string { return s.tagged("guard:"+kind, id) }

// StateChanges is the key of the sorted set of pending changes of a cached state.
func (s Space) StateChanges(kind, id string) string { return s.tagged("changes:"+kind, id) }

// Session is the key of the hash with the values of one execution.
func (s Space) Session(executionID string) string { return s.prefix + "session:" + Escape(executionID) }

// Counters is the key of the hash with all counters. No escaped id contains '@', so no other namespace can produce
// the same name.
func (s Space) Counters() string { return s.prefix + "@counters" }

// Gauges is the key of the hash with all gauges.
func (s Space) Gauges() string { return s.prefix + "@gauges" }
