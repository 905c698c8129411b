package web

import (
	"fmt"
	"hash/fnv"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

const (
	// maxSearchBytes bounds a search, because each rebuild of the list looks for each word in each workflow. It has room
	// for the whole reason of an event.
	maxSearchBytes = 1024
	// defaultLimit is the number of rows of each notifier.Group in the list. list.js has the same number.
	defaultLimit = 200
	// maxLimit is the most rows per group that a page may request.
	maxLimit = 5000
	// maxNote is the length in bytes to which notes in the list are cut. Errors of the selected workflow are not cut.
	maxNote = 200
	// maxDepth limits how many levels of child workflows are shown. Workflow ids can be reused, so the chain of parents
	// may contain a cycle.
	maxDepth = 8
)

// query holds the URL parameters of a request for /rows.
type query struct {
	selected string          // a workflow id, or ""
	words    []string        // the words of the search, in lower case
	status   notifier.Status // "" for all
	limit    int
	unfold   string // the group of workflows with the same error to expand (see workflowRow.Fold), or ""

	showsLimits bool // the view of limits and locks is open
}

func queryOf(r *http.Request) (query, error) {
	values := (&url.URL{RawQuery: strings.Clone(r.URL.RawQuery)}).Query() // fasthttp reuses the strings of a request
	search := values.Get("search")
	if len(search) > maxSearchBytes {
		return query{}, fmt.Errorf("the search is %d bytes long; use at most %d", len(search), maxSearchBytes)
	}
	q := query{
		selected: values.Get("workflow"),
		words:    slices.Compact(slices.Sorted(strings.FieldsSeq(strings.ToLower(search)))),
		status:   notifier.Status(strings.ToUpper(values.Get("status"))),
		limit:    defaultLimit,
		unfold:   values.Get("unfold"),

		showsLimits: values.Get("view") == "limits",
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

// workflowRow is a workflow in the list, or a child workflow in the timeline of its parent.
type workflowRow struct {
	ID       string          `json:"workflow_id"`
	Type     string          `json:"workflow_type,omitempty"`
	Status   notifier.Status `json:"status"`
	Started  time.Time       `json:"started,omitzero"`
	Ended    time.Time       `json:"ended,omitzero"`
	Trouble  notifier.Note   `json:"trouble,omitzero"` // why it has failed or waits, or when it starts
	Children int             `json:"children,omitempty"`
	Depth    int             `json:"depth,omitempty"` // 1 for a child below its parent
	// Same is the number of other workflows with the same error. Fold is the value of the parameter unfold that shows them.
	Same     int    `json:"same,omitempty"`
	Fold     string `json:"fold,omitempty"`
	Unfolded bool   `json:"unfolded,omitempty"`
}

func rowOf(w *notifier.Summary, now time.Time) workflowRow {
	row := workflowRow{ID: w.ID, Type: w.Type, Status: view.WorkflowStatus(w), Started: w.Started, Ended: endOf(&w.Run)}
	ofRun := w.Run.Note()
	followsFailure := strings.HasPrefix(ofRun.Text, reason.PreviousRunFailed)
	isDelayed := !ofRun.Until.IsZero()
	if w.Group(now).NeedsAttention() || row.Status != w.Status || w.TaskState.Status.Failure() || followsFailure || isDelayed {
		row.Trouble = noteForPage(w.Note())
		row.Trouble.Text = excerpt.Line(row.Trouble.Text, maxNote)
	}
	return row
}

// endOf returns when a run has ended, or the zero time.
func endOf(run *notifier.Run) time.Time { return run.Until(time.Time{}) }

// section is a part of the list.
type section struct {
	Title string   `json:"title"`
	Total int      `json:"total"` // number of workflows, not counting children nested under a parent
	More  int      `json:"more"`  // how many of Total have no row, because of the limit
	IDs   []string `json:"ids"`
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
	for _, w := range l.foldErrors(tops) {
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

// search returns the workflows that match a query. It also counts, for each status, the workflows that match the search
// words; counts[""] is their total. Each workflow is counted under the status that its row shows.
func search(all []*notifier.Summary, q query) (found []*notifier.Summary, counts map[notifier.Status]int) {
	counts = map[notifier.Status]int{"": 0}
	for _, w := range all {
		if !w.Contains(q.words) {
			continue
		}
		status := view.WorkflowStatus(w)
		counts[""]++
		counts[status]++
		if q.status == "" || q.status == status {
			found = append(found, w)
		}
	}
	return found, counts
}

// lister creates the rows of one list.
type lister struct {
	query
	now      time.Time
	parts    parts
	inGroup  [notifier.GroupEnded + 1]int   // number of top-level rows added to each group
	children map[string][]*notifier.Summary // the children nested under each parent, by the parent's id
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

// foldErrors groups workflows with the same error, so that they share one row. Search results are not grouped.
func (l *lister) foldErrors(sorted []*notifier.Summary) (folds []*view.Fold) {
	if len(l.words) == 0 {
		return view.FoldErrors(sorted)
	}
	for _, w := range sorted {
		folds = append(folds, &view.Fold{Summary: w})
	}
	return folds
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

// addTop adds a top-level workflow to a section, or only counts it if its group is full. Each group has its own limit,
// so that a day's failures do not push the paused workflows off the list.
func (l *lister) addTop(to *section, w *view.Fold) {
	to.Total += 1 + len(w.Others)
	group := w.Group(l.now)
	if l.inGroup[group] == l.limit {
		to.More += 1 + len(w.Others)
		return
	}
	l.inGroup[group]++
	row := l.add(to, w.Summary, 0)
	if len(w.Others) == 0 {
		return
	}

	hash := fnv.New64a()
	hash.Write([]byte(w.Key)) // Fold goes into a URL, for which the error text is too long
	row.Fold = strconv.FormatUint(hash.Sum64(), 36)
	row.Same = len(w.Others)
	hasSelected := slices.ContainsFunc(w.Others, func(other *notifier.Summary) bool { return other.ID == l.selected })
	row.Unfolded = row.Fold == l.unfold || hasSelected
	if !row.Unfolded {
		return
	}
	shown := min(len(w.Others), l.limit)
	to.More += len(w.Others) - shown
	for _, other := range w.Others[:shown] {
		l.add(to, other, 1)
	}
}

// add adds the row of a workflow to a section, and below it the rows of its children if they are unfolded.
func (l *lister) add(to *section, w *notifier.Summary, depth int) *workflowRow {
	row := new(rowOf(w, l.now))
	children := l.children[w.ID]
	row.Depth = depth
	row.Children = len(children)
	l.parts["row "+w.ID] = row
	to.IDs = append(to.IDs, w.ID)
	if l.unfolded[w.ID] {
		for _, child := range children[:min(len(children), l.limit)] {
			l.add(to, child, depth+1)
		}
	}
	return row
}
