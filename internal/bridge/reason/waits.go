package reason

// The plugin's own reasons of the statuses WAITING and PAUSED. Subscribers compare these texts, so they never change.
const (
	Lock          = "lock"           // the task waits for a lock, or for a permit of a limit
	Operator      = "operator"       // an operator has paused the activity in Temporal
	Provider      = "provider"       // a request of the task waits for an account of the Transport
	Redis         = "redis"          // the task waits until Redis is available
	ResultPending = "result pending" // the activity has returned, and will be completed asynchronously
	Slot          = "slot"           // the task waits for an activity slot of its worker
)
