// Package workload generates activities that compete for locks and limits, and scores their waits against the waits
// under an ideal scheduler. It does no I/O.
package workload

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Workload describes a set of workers and the activities that they have to run.
type Workload struct {
	Workers       int
	QueueLimit    int  // 0 if the task queue has no limit
	HasSickWorker bool // one additional worker polls Temporal, but cannot reach Redis
	Tasks         []Task
}

// Task is one activity.
type Task struct {
	Group    int // the tasks of a group differ only in their times
	Arrival  time.Duration
	Duration time.Duration
	Priority int
	Needs    Name
	IsHold   bool // the workflow acquires Needs with RunLocked or RunLimited
}

// Name identifies a lock if Permits is 1, and a limit if Permits is higher. The zero value means that a task needs
// neither.
type Name struct {
	Name    string
	Permits int
}

var (
	names     = []Name{{}, {"lock", 1}, {"small", 2}, {"large", 5}}
	durations = []time.Duration{100 * time.Millisecond, 700 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second}
)

const (
	defaultPriority = 3
	maxBatch        = 80
	maxHolds        = 10 // the largest batch that may use holds; each hold costs a workflow and three activities
)

// Generate returns a workload with two batches, a stream of single activities, and in half of the cases an urgent stream.
// Each batch alone would take up to 12 s.
func Generate(r *rand.Rand) Workload {
	w := Workload{Workers: oneOf(r, 1, 3, 4, 6, 10), QueueLimit: oneOf(r, 0, 3, 5, 8, 16)}
	w.HasSickWorker = w.Workers == 4
	w.addBatch(r, 0)
	w.addBatch(r, between(r, time.Second, 6*time.Second))
	w.addStream(r, defaultPriority)
	if r.IntN(2) == 0 {
		w.addStream(r, 1)
	}
	slices.SortStableFunc(w.Tasks, func(a, b Task) int { return cmp.Compare(a.Arrival, b.Arrival) })
	return w
}

func (w *Workload) addBatch(r *rand.Rand, arrival time.Duration) {
	task := w.newGroup(r, defaultPriority)
	task.Arrival = arrival
	concurrency := min(cmp.Or(task.Needs.Permits, maxBatch), cmp.Or(w.QueueLimit, maxBatch))
	size := min(concurrency*int(between(r, 6*time.Second, 12*time.Second)/task.Duration), maxBatch)
	task.IsHold = task.Needs != Name{} && size <= maxHolds && r.IntN(2) == 0
	for range size {
		w.add(r, task)
	}
}

func (w *Workload) addStream(r *rand.Rand, priority int) {
	task := w.newGroup(r, priority)
	for range 6 {
		task.Arrival += between(r, 500*time.Millisecond, 4*time.Second)
		w.add(r, task)
	}
}

func (w *Workload) newGroup(r *rand.Rand, priority int) Task {
	task := Task{Priority: priority, Needs: oneOf(r, names...), Duration: oneOf(r, durations...)}
	if len(w.Tasks) > 0 {
		task.Group = w.Tasks[len(w.Tasks)-1].Group + 1
	}
	return task
}

// add adds a task. It varies the duration, so that the tasks of a batch do not complete together.
func (w *Workload) add(r *rand.Rand, task Task) {
	task.Duration = between(r, task.Duration*3/4, task.Duration*5/4)
	w.Tasks = append(w.Tasks, task)
}

func (w *Workload) String() string {
	return fmt.Sprintf("%d workers (a further one without Redis: %t), queue limit %d, %d activities", w.Workers, w.HasSickWorker, w.QueueLimit, len(w.Tasks))
}

func oneOf[T any](r *rand.Rand, options ...T) T { return options[r.IntN(len(options))] }

func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(r.Int64N(int64(high-low)))
}
