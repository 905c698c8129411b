package queuelimit

import "time"

const (
	// longWait is how long a task has to wait in a worker before the worker assumes that many tasks are waiting (see
	// crowd). An urgent task overtakes the others, and so waits less than this.
	longWait = 5 * time.Second
	// crowdMemory is how long after its last long wait a worker still assumes that many tasks are waiting. It is long,
	// because in a large fleet each worker's tasks rarely get a turn.
	crowdMemory = 10 * time.Minute
)

// crowd estimates the priority of the tasks that have long been waiting for locks and limits in all workers of a task
// queue. A worker sees only its own tasks, so it takes the priority of its last task that has waited long as typical.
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

// yieldsTo reports whether tasks have recently had long waits, and the given task should start before such tasks.
func (c *crowd) yieldsTo(task Task) bool {
	goesFirst := task.Priority < c.priority || (task.Priority == c.priority && !task.HadPermit)
	return goesFirst && time.Since(c.seen) < crowdMemory
}
