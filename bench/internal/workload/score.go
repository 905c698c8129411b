package workload

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Score compares the tasks' actual start times with the times from IdealStarts. For each group of tasks, it divides the
// actual mean wait by the ideal mean wait. It returns the highest of these ratios, so 1 is ideal.
//
// To reduce the effect of chance, the duration of the longest task plus one second is added to both means. No scheduler
// interrupts an activity, so a task's wait depends on whether it happens to arrive just before or just after a long
// task starts.
func (w *Workload) Score(starts []time.Duration) (worst float64) {
	longest := slices.MaxFunc(w.Tasks, func(a, b Task) int { return cmp.Compare(a.Duration, b.Duration) })
	slack := longest.Duration + time.Second
	actual, ideal := map[int]time.Duration{}, map[int]time.Duration{} // sums by group
	for i, start := range w.IdealStarts() {
		task := w.Tasks[i]
		actual[task.Group] += starts[i] - task.Arrival + slack
		ideal[task.Group] += start - task.Arrival + slack
	}
	for group := range actual {
		worst = max(worst, float64(actual[group])/float64(ideal[group]))
	}
	return worst
}

// IdealStarts returns when a central scheduler would start each task. Whenever a task arrives or completes, it starts
// all that can run, by priority and then by age.
func (w *Workload) IdealStarts() []time.Duration {
	starts := make([]time.Duration, len(w.Tasks))
	waiting := make([]int, len(w.Tasks))
	for i := range waiting {
		waiting[i] = i
	}
	slices.SortStableFunc(waiting, func(a, b int) int { return cmp.Compare(w.Tasks[a].Priority, w.Tasks[b].Priority) })

	var running []runningTask
	for now := time.Duration(0); len(waiting) > 0; now = w.nextEvent(now, running) {
		running = slices.DeleteFunc(running, func(r runningTask) bool { return r.end <= now })
		var stillWaiting []int
		for _, i := range waiting {
			task := w.Tasks[i]
			if task.Arrival > now || !w.hasRoom(task.Needs, running) {
				stillWaiting = append(stillWaiting, i)
				continue
			}
			starts[i] = now
			running = append(running, runningTask{holds: task.Needs, end: now + task.occupies()})
		}
		waiting = stillWaiting
	}
	return starts
}

// step is roughly the time that Temporal needs to report one activity and dispatch the next, with or without the
// plugin.
const step = 30 * time.Millisecond

// occupies returns how long the task keeps its lock or permit, including Temporal's overhead. A hold adds four steps:
// the activities that acquire and release it, and a workflow task before each of them.
func (t Task) occupies() time.Duration {
	if t.IsHold {
		return t.Duration + 5*step
	}
	return t.Duration + step
}

type runningTask struct {
	holds Name
	end   time.Duration
}

func (w *Workload) hasRoom(name Name, running []runningTask) bool {
	holders := 0
	for _, r := range running {
		if r.holds == name {
			holders++
		}
	}
	return (name == Name{} || holders < name.Permits) && (w.QueueLimit == 0 || len(running) < w.QueueLimit)
}

// nextEvent returns the next time at which a task arrives or completes.
func (w *Workload) nextEvent(now time.Duration, running []runningTask) time.Duration {
	next := time.Duration(math.MaxInt64)
	for _, r := range running {
		next = min(next, r.end)
	}
	for _, task := range w.Tasks {
		if task.Arrival > now {
			next = min(next, task.Arrival)
		}
	}
	return next
}
