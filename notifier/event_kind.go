package notifier

// Kind is what an event is about.
type Kind string

const (
	// KindStatus is a transition of a task or of the workflow itself.
	KindStatus Kind = "status"
	// KindProgress carries data about a running task.
	KindProgress Kind = "progress"
	// KindGap means that events are missing here. Event.Reason is one of the Gap constants. A gap
	// that the subscriber detects has no ID, and a snapshot follows it. A gap that a publisher
	// reports is an entry of the log.
	KindGap Kind = "gap"
)

// Reasons of gaps.
const (
	// GapTrimmed means that the log does not hold the next events any more. A snapshot follows.
	GapTrimmed = "log trimmed"
	// GapRestarted means that the log was replaced by a new one, or lost its last events:
	// Redis was flushed, the log expired, or a failover lost it. A snapshot follows.
	GapRestarted = "log restarted"
	// GapDropped means that a publisher dropped events, because its buffer was full or because
	// Redis rejected them permanently. Data holds their number as {"dropped":n}. A full buffer drops
	// other events before the last status of a task.
	GapDropped = "publisher dropped events"
)
