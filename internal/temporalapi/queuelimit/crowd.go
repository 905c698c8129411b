package queuelimit

import "time"

const (
	// longWait is the time in a worker from which a task is part of the crowd, and not an urgent one that passes it.
	longWait = 5 * time.Second
	// crowdMemory is for how long a worker assumes that the crowd is still there. In a large fleet, it rarely gets a turn.
	crowdMemory = 10 * time.Minute
)

// crowd is what a worker knows about the tasks that wait long for locks and limits in all workers of its queue. It
// judges by the last one of its own.
type crowd struct {
	priority int
	seen     time.Time
}

// note is for a task that gets a permit back.
func (c *crowd) note(task Task) {
	if time.Since(task.Arrived) > longWait {
		*c = crowd{priority: task.Priority, seen: time.Now()}
	}
}

// yieldsTo reports whether there is a crowd, and the task should start before it.
func (c *crowd) yieldsTo(task Task) bool {
	goesFirst := task.Priority < c.priority || (task.Priority == c.priority && !task.HadPermit)
	return goesFirst && time.Since(c.seen) < crowdMemory
}
