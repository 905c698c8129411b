package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

const (
	// maxTimeline is the largest number of tasks that screens list one by one, in the order of their appearance. A
	// workflow with more tasks is shown as a Batch.
	maxTimeline = 20
	// maxUnfolded is the size up to which a group shows one row for each task. Groups of running tasks have a higher
	// maximum, because each task has its own progress to show.
	maxUnfolded        = 3
	maxUnfoldedRunning = 10
)

// phase is the category by which a batch groups and counts its tasks. The rows appear in the order of the constants.
type phase int

const (
	failed phase = iota
	retrying
	unknown
	running
	paused
	waiting
	pending
	canceled
	done
)

// phaseNames are the words with which a headline counts tasks.
var phaseNames = [...]string{"failed", "retrying", "unknown", "running", "paused", "waiting", "pending", "canceled", "done"}

// Batch is a workflow with too many tasks for a row each.
type Batch struct {
	// Groups have all tasks, failed and running ones first.
	Groups []*Group

	workflow *notifier.Workflow
}

// Group has the tasks of a batch that have the same status, and wait for the same thing or have the same error.
type Group struct {
	// Key identifies the group within its batch.
	Key    string
	Status notifier.Status
	// Note is what the tasks wait for, or the cause of their error. It may be "".
	Note string
	// Tasks are in the order in which they appeared. Since is the earliest Since of them.
	Tasks []*notifier.Task
	Since time.Time
	// WaitsFor names what the tasks wait for in few words, such as "anthropic" or "Redis". It is "" unless they wait.
	WaitsFor string

	phase phase
}

// BatchOf groups the tasks of a workflow. It returns nil if they are few enough for a row each.
func BatchOf(w *notifier.Workflow, c Conditions) *Batch {
	if len(w.Tasks) <= maxTimeline {
		return nil
	}
	b := &Batch{workflow: w}
	byKey := make(map[string]*Group)
	for _, task := range w.Tasks {
		state := c.Task(task.State)
		state.Final = state.Final || w.Ended() // no attempt follows the end of the workflow
		own := groupOf(state, c.Causes)
		group := byKey[own.Key]
		if group == nil {
			group = &own
			byKey[own.Key] = group
			b.Groups = append(b.Groups, group)
		}
		group.Tasks = append(group.Tasks, task)
		if state.Since.Before(group.Since) {
			group.Since = state.Since
		}
	}
	slices.SortStableFunc(b.Groups, func(a, b *Group) int { return cmp.Compare(a.phase, b.phase) })
	return b
}

// groupOf returns an empty Group with the key, status and note for a task in this state.
func groupOf(state notifier.State, causes Causes) Group {
	g := Group{Status: TaskStatus(state), Since: state.Since, phase: phaseOf(state)}
	detail := ""
	switch g.phase {
	case failed, retrying, unknown:
		cause := causes.of(state.Reason)
		g.Note, detail = cause.text, cause.key
	case waiting, paused:
		g.WaitsFor = WaitsFor(state)
		g.Note = "waiting for " + g.WaitsFor
		if IsBehindLimit(state) {
			g.Note = state.Note().Text
		} else if state.Wait != nil && state.Wait.Account == "" {
			// Leave the holder out of the note, which is shared by all tasks of the group.
			g.Note = (&notifier.Wait{Lock: state.Wait.Lock, Places: state.Wait.Places}).Describe(time.Time{})
		}
		detail = g.WaitsFor
	case pending:
		g.Note, detail = state.Reason, state.Reason
	}
	g.Key = fmt.Sprint(phaseNames[g.phase], " ", g.Status, " ", detail)
	return g
}

func phaseOf(state notifier.State) phase {
	switch status := TaskStatus(state); {
	case status.Failure() && state.Final:
		return failed
	case status.Failure():
		return retrying
	case status == Unknown:
		return unknown
	case status == notifier.StatusRunning:
		return running
	case status == notifier.StatusPaused:
		return paused
	case status == notifier.StatusWaiting:
		return waiting
	case status == notifier.StatusPending:
		return pending
	case status == notifier.StatusCanceled:
		return canceled
	}
	return done
}

// WaitsFor returns the name of the lock, limit or account for which a task waits, or else the cause of its wait. It
// returns "" unless the task is WAITING or PAUSED.
func WaitsFor(state notifier.State) string {
	switch {
	case state.Status != notifier.StatusWaiting && state.Status != notifier.StatusPaused:
		return ""
	case state.Wait != nil && state.Wait.Lock != "":
		return state.Wait.Lock
	case state.Wait != nil && state.Wait.Account != "":
		return state.Wait.Account
	}
	return notifier.WaitCause(state.Reason)
}

// Folded reports whether the group gets one row instead of one for each task.
func (g *Group) Folded() bool {
	if g.phase == running {
		return len(g.Tasks) > maxUnfoldedRunning
	}
	return len(g.Tasks) > maxUnfolded
}

// Headline counts the tasks: "211 done, 5 running, 81 waiting for anthropic, 3 failed".
func (b *Batch) Headline() string {
	var parts []string
	for _, p := range []phase{done, running, waiting, paused, pending, unknown, retrying, failed, canceled} {
		n, waitsFor := b.count(p)
		if n == 0 && p != done {
			continue
		}
		part := fmt.Sprintf("%d %s", n, phaseNames[p])
		switch {
		case p == done && b.lacksTasks():
			part = "at least " + part
		case p == waiting && len(waitsFor) <= 2:
			part += " for " + strings.Join(waitsFor, " or ")
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", ")
}

// count returns the number of tasks in a phase, and the WaitsFor of their groups.
func (b *Batch) count(p phase) (n int, waitsFor []string) {
	for _, g := range b.Groups {
		if g.phase == p {
			n += len(g.Tasks)
			waitsFor = append(waitsFor, g.WaitsFor)
		}
	}
	return n, waitsFor
}

// lacksTasks reports whether Redis may have dropped finished tasks, as it does beyond PublisherOptions.SnapshotTasks.
func (b *Batch) lacksTasks() bool {
	calls := int64(len(b.workflow.Tasks))
	return b.workflow.Incomplete && slices.ContainsFunc(b.workflow.Tasks, func(t *notifier.Task) bool { return t.Event().Call > calls })
}

// Finished returns how many tasks need no further attempt, and the number of all tasks.
func (b *Batch) Finished() (finished, total int) {
	for _, p := range []phase{done, failed, canceled} {
		n, _ := b.count(p)
		finished += n
	}
	return finished, len(b.workflow.Tasks)
}

// Rate returns how many tasks have succeeded in a unit of time since the workflow's start, such as "12 per minute". It
// returns "" if none has, or if the start is unknown.
func (b *Batch) Rate(now time.Time) string {
	n, _ := b.count(done)
	elapsed := b.workflow.Elapsed(now)
	if n == 0 || elapsed <= 0 || b.lacksTasks() {
		return ""
	}
	rate, unit := float64(n)/elapsed.Minutes(), "minute"
	switch {
	case rate >= 600:
		rate, unit = rate/60, "second"
	case rate < 1:
		rate, unit = rate*60, "hour"
	}
	if rate < 10 {
		return fmt.Sprintf("%.1f per %s", rate, unit)
	}
	return fmt.Sprintf("%.0f per %s", rate, unit)
}
