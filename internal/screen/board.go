package screen

import (
	"slices"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// maxWorkflows is how many workflows a board keeps, since someone may watch all of them for weeks.
const maxWorkflows = 1000

// board has the workflows that a screen shows. The zero value is empty.
type board struct {
	workflows []*notifier.Workflow // in the order in which they appeared
	byID      map[string]*notifier.Workflow
	feeds     map[string]*view.Feed // by workflow id
}

// workflow returns the workflow of an id, and adds it if it is new.
func (b *board) workflow(id string) *notifier.Workflow {
	if w := b.byID[id]; w != nil {
		return w
	}
	if len(b.workflows) == maxWorkflows {
		b.forgetOne()
	}
	if b.byID == nil {
		b.byID = make(map[string]*notifier.Workflow)
		b.feeds = make(map[string]*view.Feed)
	}
	w := new(notifier.Workflow)
	w.ID = id
	b.byID[id] = w
	b.feeds[id] = &view.Feed{KeepsAll: true}
	b.workflows = append(b.workflows, w)
	return w
}

// forgetOne removes the oldest workflow that has ended or, if none has ended, the oldest workflow.
func (b *board) forgetOne() {
	at := max(slices.IndexFunc(b.workflows, (*notifier.Workflow).Ended), 0)
	delete(b.byID, b.workflows[at].ID)
	delete(b.feeds, b.workflows[at].ID)
	b.workflows = slices.Delete(b.workflows, at, at+1)
}

func (b *board) countTasks() (n int) {
	for _, w := range b.workflows {
		n += len(w.Tasks)
	}
	return n
}
