package notifier

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// Summary is a workflow in one row of a list. It does not change after it was made.
type Summary struct {
	Run
	// Tasks is the number of tasks. TasksDone of them need no further attempt, and TasksBlocked wait for a lock or for Redis.
	Tasks, TasksDone, TasksBlocked int
	// Task and TaskState are the task that best explains the workflow. After the end, that is the one whose error has
	// ended it. Before, it is the first of: a paused task, a waiting, a failed, a running one. Task is "" if there is none.
	Task      string
	TaskState State

	searched string // in lower case
}

// Summary returns the summary of the workflow as it is now.
func (w *Workflow) Summary() *Summary {
	s := &Summary{
		Run:       w.Run,
		Tasks:     len(w.Tasks) + len(w.forgotten),
		TasksDone: len(w.forgotten),
		searched:  w.searchedText(),
	}
	for _, task := range w.Tasks {
		if task.Done() {
			s.TasksDone++
		}
		if task.Blocked() && !w.Ended() {
			s.TasksBlocked++
		}
	}
	if task := w.explainingTask(); task != nil {
		s.Task = task.Name
		s.TaskState = task.State
	}
	return s
}

// explainingTask returns the task for Summary.Task, or nil.
func (w *Workflow) explainingTask() (best *Task) {
	if w.Ended() {
		for _, task := range slices.Backward(w.Tasks) {
			if w.hasEndedBy(task) {
				return task
			}
		}
		return nil
	}
	for _, task := range w.Tasks {
		if !task.Done() && (best == nil || explainsBetter(task, best)) {
			best = task
		}
	}
	return best
}

// hasEndedBy reports whether the workflow's error is that of a task. The workflow may have wrapped it, and the two
// texts may be cut at different places, so only the beginning of the task's error counts.
func (w *Workflow) hasEndedBy(task *Task) bool {
	const compared = 100 // bytes
	return task.Status.Failure() && task.Reason != "" && strings.Contains(w.Reason, excerpt.Of(task.Reason, compared))
}

// explaining has the statuses of unfinished tasks; the last one explains most.
var explaining = []Status{StatusCanceled, StatusPending, StatusRunning, StatusTimedOut, StatusFailed, StatusWaiting, StatusPaused}

func explainsBetter(task, other *Task) bool {
	if task.Status == other.Status {
		return task.Since.Before(other.Since)
	}
	return slices.Index(explaining, task.Status) > slices.Index(explaining, other.Status)
}

// Shown returns the status for a list: that of the workflow, WAITING or PAUSED if a task of it is, or PENDING if no
// worker is there.
func (s *Summary) Shown() Status {
	if s.QueueWithoutWorker != "" && !s.Ended() {
		return StatusPending
	}
	if s.TaskState.Status.waits() {
		return s.TaskState.Status
	}
	return s.Status
}

// Note says in one line what the workflow does, what it waits for or why it has failed, such as "charge: card declined".
func (s *Summary) Note() Note {
	if s.Task == "" || s.QueueWithoutWorker != "" {
		return s.Run.Note()
	}
	note := s.TaskState.Note()
	switch {
	case s.Ended():
		note.Text = s.Task + ": " + s.Reason
	case s.TaskState.Status.waits():
		note.Text = s.Task + " " + note.Text
	case s.TaskState.Status == StatusPending:
		note.Text = s.Task + " waits for a worker"
	case s.TaskState.Status.Failure():
		note.Text = s.Task + " will be tried again: " + note.Text
	case note.Text == "":
		note.Text = s.Task
	default:
		note.Text = s.Task + ": " + note.Text
	}
	return note
}

// DuringOutage returns the summary to show while Redis is away; see State.DuringOutage.
func (s *Summary) DuringOutage() *Summary {
	if !s.TaskState.waitsForLock() {
		return s
	}
	paused := *s
	paused.TaskState = s.TaskState.DuringOutage()
	return &paused
}

// longWait is how long a task waits for a lock, a worker or its next attempt before its workflow needs attention.
const longWait = time.Minute

// Group is a part of a list of workflows. The constants are in the order of the list.
type Group int

// The groups. Those before GroupRunning need attention.
const (
	GroupFailed  Group = iota // ended as FAILED or TIMED_OUT
	GroupPaused               // a task is paused
	GroupStuck                // no worker is there, or a task has waited for a minute for a lock, a worker or its next attempt
	GroupRunning              // others that have not ended
	GroupEnded                // succeeded or cancelled
)

// NeedsAttention reports whether someone should look at the workflows of the group.
func (g Group) NeedsAttention() bool { return g < GroupRunning }

// Group returns the group of the workflow at a time.
func (s *Summary) Group(now time.Time) Group {
	state := s.TaskState
	if s.Task == "" {
		state = s.State
	}
	waits := state.waitsForLock() || state.Status == StatusPending || state.Status.Failure()
	switch {
	case s.Failed():
		return GroupFailed
	case s.Ended():
		return GroupEnded
	case state.Status == StatusPaused:
		return GroupPaused
	case s.QueueWithoutWorker != "":
		return GroupStuck
	case waits && now.Sub(state.Since) >= longWait:
		return GroupStuck
	}
	return GroupRunning
}

// SortSummaries sorts workflows for a list by their Group. Within a group the newest comes first, by its end or else
// its start.
func SortSummaries(list []*Summary, now time.Time) {
	type key struct { // computed once for each workflow, since screens sort thousands each second
		*Summary
		group Group
		at    int64
	}
	keys := make([]key, len(list))
	for i, s := range list {
		keys[i] = key{s, s.Group(now), s.listedAt().UnixMicro()}
	}
	slices.SortFunc(keys, func(a, b key) int {
		if order := cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(b.at, a.at)); order != 0 {
			return order
		}
		return cmp.Compare(a.ID, b.ID)
	})
	for i, k := range keys {
		list[i] = k.Summary
	}
}

func (s *Summary) listedAt() time.Time {
	if s.Ended() || s.Started.IsZero() {
		return s.Since
	}
	return s.Started
}

// Contains reports whether all words occur in the workflow's id or type, the names of its tasks, their errors or the locks
// that they wait for. The words must be in lower case.
func (s *Summary) Contains(words []string) bool {
	for _, word := range words {
		if !strings.Contains(s.searched, word) {
			return false
		}
	}
	return true
}

func (w *Workflow) searchedText() string {
	texts := []string{w.ID, w.Type, w.Reason, w.QueueWithoutWorker}
	for _, task := range w.Tasks {
		texts = append(texts, task.searchedText())
	}
	for _, task := range w.forgotten {
		texts = append(texts, task.searched)
	}
	slices.Sort(texts)
	return strings.ToLower(strings.Join(slices.Compact(texts), "\n"))
}
