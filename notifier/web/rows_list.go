package web

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/notifier"
)

const (
	// defaultLimit is the number of rows of each notifier.Group in the list. list.js has the same number.
	defaultLimit = 200
	// maxLimit is the largest number that a page may ask for instead.
	maxLimit = 5000
	// maxNote is how many bytes of a note a row of the list has. The selected workflow has whole errors.
	maxNote = 200
	// maxDepth limits how deep children are unfolded. Ids can be used again, so parents may form a circle.
	maxDepth = 8
)

// query is what a page asks for.
type query struct {
	selected string          // a workflow id, or ""
	words    []string        // of the search, in lower case
	status   notifier.Status // "" for all
	limit    int
}

func queryOf(r *http.Request) (query, error) {
	values := r.URL.Query()
	q := query{
		selected: values.Get("workflow"),
		words:    strings.Fields(strings.ToLower(values.Get("search"))),
		status:   notifier.Status(strings.ToUpper(values.Get("status"))),
		limit:    defaultLimit,
	}
	if text := values.Get("limit"); text != "" {
		limit, err := strconv.Atoi(text)
		if err != nil || limit < 1 {
			return q, fmt.Errorf("limit is %.20q; use a number from 1 to %d", text, maxLimit)
		}
		q.limit = min(limit, maxLimit)
	}
	return q, nil
}

// filters reports whether the query leaves out some workflows.
func (q query) filters() bool { return len(q.words) > 0 || q.status != "" }

// workflowRow is a workflow in the list, or a child on its parent's axis.
type workflowRow struct {
	ID       string          `json:"workflow_id"`
	Type     string          `json:"workflow_type,omitempty"`
	Status   notifier.Status `json:"status"`
	Started  time.Time       `json:"started,omitzero"`
	Ended    time.Time       `json:"ended,omitzero"`
	Trouble  notifier.Note   `json:"trouble,omitzero"` // why it has failed or waits
	Children int             `json:"children,omitempty"`
	Depth    int             `json:"depth,omitempty"` // 1 for a child below its parent
}

func rowOf(w *notifier.Summary, now time.Time) workflowRow {
	row := workflowRow{ID: w.ID, Type: w.Type, Status: w.Shown(), Started: w.Started, Ended: endOf(&w.Run)}
	waits := w.Shown() != w.Status
	if w.Group(now).NeedsAttention() || waits || w.TaskState.Status.Failure() {
		row.Trouble = w.Note()
		row.Trouble.Text = excerpt.Line(row.Trouble.Text, maxNote)
	}
	return row
}

// endOf returns when a run has ended, or the zero time.
func endOf(run *notifier.Run) time.Time { return run.Until(time.Time{}) }

// section is a part of the list.
type section struct {
	Title string   `json:"title"`
	Total int      `json:"total"` // without folded children
	More  int      `json:"more"`  // of these, beyond the limit
	IDs   []string `json:"ids"`
}

// listState says how far the list can be trusted.
type listState struct {
	Loaded    bool `json:"loaded"`
	Workflows int  `json:"workflows"` // whatever the query
	// During an outage the page shows "Redis is away since", AwaySince, and Away.
	AwaySince time.Time `json:"away_since,omitzero"`
	Away      string    `json:"away,omitempty"`
}

func stateOf(all []*notifier.Summary, loaded bool, outage notifier.Outage) listState {
	state := listState{Loaded: loaded, Workflows: len(all)}
	if outage.Away {
		waiting := 0
		for _, w := range all {
			waiting += w.TasksBlocked
		}
		state.AwaySince = outage.Since.UTC()
		state.Away = outage.Explain(waiting)
	}
	return state
}

// listParts returns the list: "counts" by status, "section N", and "row ID" for each workflow in a section.
func listParts(all []*notifier.Summary, q query, now time.Time) parts {
	found, counts := search(all, q)
	notifier.SortSummaries(found, now)
	l := &lister{query: q, now: now, parts: parts{"counts": counts}}
	tops := found
	if !q.filters() { // a child that matches is shown, whatever its parent is
		tops = l.fold(found)
	}

	attention := &section{Title: "Needs attention"}
	running := &section{Title: "Running"}
	ended := &section{Title: "Ended"}
	for _, w := range tops {
		switch w.Group(now) {
		case notifier.GroupRunning:
			l.addTop(running, w)
		case notifier.GroupEnded:
			l.addTop(ended, w)
		default:
			l.addTop(attention, w)
		}
	}

	for i, s := range []*section{attention, running, ended} {
		if s.Total > 0 {
			l.parts["section "+strconv.Itoa(i)] = s
		}
	}
	return l.parts
}

// search returns the workflows that match a query, and how many match its words by status, with "" for all. A workflow
// whose task waits counts as WAITING and as RUNNING.
func search(all []*notifier.Summary, q query) (found []*notifier.Summary, counts map[notifier.Status]int) {
	counts = map[notifier.Status]int{"": 0}
	for _, w := range all {
		if !w.Contains(q.words) {
			continue
		}
		counts[""]++
		counts[w.Status]++
		if w.Shown() != w.Status {
			counts[w.Shown()]++
		}
		if q.status == "" || q.status == w.Status || q.status == w.Shown() {
			found = append(found, w)
		}
	}
	return found, counts
}

// lister makes the rows of one list.
type lister struct {
	query
	now      time.Time
	parts    parts
	inGroup  [notifier.GroupEnded + 1]int   // rows so far, without children
	children map[string][]*notifier.Summary // that are folded, by the id of their parent
	unfolded map[string]bool                // the selected workflow and its ancestors
}

// fold puts children below their parents, and returns the workflows that stay at the top. A child that needs attention
// stays there, too.
func (l *lister) fold(all []*notifier.Summary) (tops []*notifier.Summary) {
	byID := make(map[string]*notifier.Summary, len(all))
	for _, w := range all {
		byID[w.ID] = w
	}

	l.children = make(map[string][]*notifier.Summary)
	for _, w := range all {
		above, complete := ancestors(w, byID)
		if len(above) == 0 || !complete || w.Group(l.now).NeedsAttention() {
			tops = append(tops, w)
			continue
		}
		l.children[w.ParentID] = append(l.children[w.ParentID], w)
	}

	l.unfolded = map[string]bool{l.selected: true}
	if selected := byID[l.selected]; selected != nil {
		above, _ := ancestors(selected, byID)
		for _, id := range above {
			l.unfolded[id] = true
		}
	}
	return tops
}

// ancestors returns the ids of the listed parent of a workflow, of that one's parent, and so on. complete is false
// if there are more than maxDepth.
func ancestors(w *notifier.Summary, byID map[string]*notifier.Summary) (ids []string, complete bool) {
	for range maxDepth {
		w = byID[w.ParentID]
		if w == nil {
			return ids, true
		}
		ids = append(ids, w.ID)
	}
	return ids, false
}

// addTop adds a workflow that is not folded to a section, or only counts it if its group is full. Each group has its own
// limit, so that a day's failures do not push out what is paused now.
func (l *lister) addTop(to *section, w *notifier.Summary) {
	to.Total++
	group := w.Group(l.now)
	if l.inGroup[group] == l.limit {
		to.More++
		return
	}
	l.inGroup[group]++
	l.add(to, w, 0)
}

// add adds the row of a workflow to a section, and below it those of its children if they are unfolded.
func (l *lister) add(to *section, w *notifier.Summary, depth int) {
	row := rowOf(w, l.now)
	children := l.children[w.ID]
	row.Depth = depth
	row.Children = len(children)
	l.parts["row "+w.ID] = row
	to.IDs = append(to.IDs, w.ID)
	if !l.unfolded[w.ID] {
		return
	}
	for _, child := range children[:min(len(children), l.limit)] {
		l.add(to, child, depth+1)
	}
}
