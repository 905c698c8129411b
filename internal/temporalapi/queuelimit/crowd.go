package queuelimit

import "time"

const (
	// longWait is how long a task has to wait in a worker to count as part of the crowd. An urgent task overtakes the
	// crowd sooner than that.
	longWait = 5 * time.Second
	// crowdMemory is for how long a worker assumes that the crowd is still there. In a large fleet, it rarely gets a turn.
	crowdMemory = 10 * time.Minute
)

// crowd is what a worker knows about the tasks that wait long for locks and limits in all workers of its queue. The
// worker sees only its own tasks, so it takes the last of them that has waited long as typical.
type crowd struct {
	priority int
	seen     time.Time
}

// note remembers the priority of a task that has waited longer than longWait. It is called when a task gets a permit
// again after its wait for a lock or limit.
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
