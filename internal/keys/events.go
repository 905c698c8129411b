package keys

// Active is the key of the sorted set of workflows that publish events.
func (s Space) Active() string { return s.prefix + "active" }

// Ended is the key of the sorted set of workflows that ended recently.
func (s Space) Ended() string { return s.prefix + "ended" }

// Failed is the key of the sorted set of workflows that failed or timed out.
func (s Space) Failed() string { return s.prefix + "failed" }

// Channel is the pub/sub channel of a workflow's events.
func (s Space) Channel(workflowID string) string { return s.channel + "workflow:" + Escape(workflowID) }

// ChannelPattern matches the channels of all workflows, for PSUBSCRIBE.
func (s Space) ChannelPattern() string { return s.channel + "workflow:*" }

// ChannelWorkflow is the inverse of Channel. It returns false for other channels.
func (s Space) ChannelWorkflow(channel string) (workflowID string, ok bool) {
	return idIn(channel, s.channel+"workflow:", "")
}

// Events returns the names of a workflow's event log. They share one slot.
func (s Space) Events(workflowID string) Events {
	base := s.prefix + "events:{" + s.Channel(workflowID) + "}:"
	return Events{
		Channel:  s.Channel(workflowID),
		Seq:      base + "seq",
		Log:      base + "log",
		Snapshot: base + "snapshot",
		Details:  base + "details",
		Epoch:    base + "epoch",
	}
}

// Events are the names of one workflow's event log.
type Events struct {
	Channel  string // pub/sub channel of new events
	Seq      string // id of the last event
	Log      string // list of encoded events
	Snapshot string // sorted set: task -> (attempt, status rank)
	Details  string // hash: task -> encoded last event
	Epoch    string // random id of this log; it changes if the log is lost
}
