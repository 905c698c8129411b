package health

import (
	"time"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// State says whether Redis is usable.
type State int

// The states. The documentation of the package explains what leads to each.
const (
	Unknown  State = iota // the first probe has not finished
	Up                    // Redis responds and accepts writes
	Degraded              // a failure is not confirmed as an outage, or some masters are unusable
	Down                  // Redis is unusable
)

// String returns the name of the state in logs and metric labels.
func (s State) String() string {
	return [...]string{"unknown", "up", "degraded", "down"}[s]
}

// Status is a State with its start time and its cause.
type Status struct {
	State State
	// Since is when the state started; the zero time while it is Unknown.
	Since time.Time
	// Class is the class of the last failure; OK while the state is Up.
	Class rediserr.Class
	// Reason is the cause of the last failure; empty while the state is Up.
	Reason rediserr.Reason
}
