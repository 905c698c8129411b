package notifier

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// This file has what lists of workflows need of a Summary: its group, its order, and the search.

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

func (t *Task) searchedText() string {
	texts := []string{t.Name, t.ActivityType}
	if t.Wait != nil {
		texts = append(texts, t.Wait.Lock)
	}
	for _, s := range t.steps {
		if s.status.Failure() {
			texts = append(texts, s.reason)
		}
	}
	return strings.Join(slices.Compact(texts), "\n")
}
