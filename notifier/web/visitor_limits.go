package web

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier/internal/usage"
)

const (
	// maxBanners is the number of limits that get a banner.
	maxBanners = 2
	// maxLimitRows is the number of limits in the view, and of locks.
	maxLimitRows = 200
	// maxUsers is the number of workflows that a row names as holders, and as waiters.
	maxUsers = 20
	// maxUserTasks is the number of tasks that it names for each.
	maxUserTasks = 5
)

// limitRow is a limit, or a lock that tasks wait for.
type limitRow struct {
	Kind limits.Kind `json:"kind"`
	Name string      `json:"name"`
	// State is that of limitStatus.state. Until is when a pause, a backoff or the budget's debt ends, if it does.
	State   string    `json:"state,omitempty"`
	Until   time.Time `json:"until,omitzero"`
	InUse   int       `json:"in_use"`
	Permits int       `json:"permits"`
	// Waiting counts activities, of which the first waits since WaitsSince. LacksBacklog means that more may wait in Temporal.
	Waiting      int       `json:"waiting"`
	WaitsSince   time.Time `json:"waits_since,omitzero"`
	LacksBacklog bool      `json:"lacks_backlog,omitempty"`

	TokensLeft      int `json:"tokens_left,omitempty"`
	TokensPerMinute int `json:"tokens_per_minute,omitempty"`

	Pause           *overrideRow `json:"pause,omitempty"`
	PermitsOverride *overrideRow `json:"permits_override,omitempty"`
	TokensOverride  *overrideRow `json:"tokens_override,omitempty"`
	Command         string       `json:"command,omitempty"` // that changes the state

	Holders users `json:"holders,omitzero"`
	Waiters users `json:"waiters,omitzero"`
}

// overrideRow is a limits.Override.
type overrideRow struct {
	Value int       `json:"value,omitempty"`
	Base  int       `json:"base,omitempty"` // the value in the code
	By    string    `json:"by"`
	At    time.Time `json:"at"`
	Until time.Time `json:"until,omitzero"`
}

// users are the workflows that hold a limit or wait for it, those with the most tasks first.
type users struct {
	Workflows []*userRow `json:"workflows,omitempty"`
	// Others counts the tasks of workflows that are unknown, hidden from the visitor, or beyond maxUsers.
	Others int `json:"others,omitempty"`
}

// userRow is one of the users.
type userRow struct {
	ID    string    `json:"workflow_id"`
	Count int       `json:"count"`
	Tasks []string  `json:"tasks,omitempty"`
	Since time.Time `json:"since,omitzero"` // of its first task
}

// workflowUse is a use, and the workflow whose task it is.
type workflowUse struct {
	usage.Use
	workflowID string
}

// usesByName has what the status events of a visitor's workflows report, by the name of the task queue, limit or lock.
type usesByName struct{ running, limitWaits, lockWaits map[string][]workflowUse }

// addLimitParts adds "banners" to the parts of the list. For the view of limits it also adds "limits", which names the
// rows in their order, and "limit KIND:NAME" for each.
func (v *visitor) addLimitParts(to parts) {
	reading := v.limits.latest()
	if len(reading.limits) == 0 && !v.query.showsLimits {
		return
	}
	uses := v.uses()
	rows := v.limitRows(reading, uses)
	if banners := bannersOf(rows); len(banners.Limits) > 0 {
		to["banners"] = banners
	}
	if !v.query.showsLimits {
		return
	}

	addSection := func(rows []*limitRow) section {
		s := section{Total: len(rows), More: max(len(rows)-maxLimitRows, 0), IDs: []string{}}
		for _, row := range rows[:len(rows)-s.More] {
			id := limits.ID{Kind: row.Kind, Name: row.Name}.String()
			s.IDs = append(s.IDs, id)
			to["limit "+id] = row
		}
		return s
	}
	to["limits"] = limitsState{
		Loaded: !reading.at.IsZero(), Failed: reading.failed, Limits: addSection(rows), Locks: addSection(v.lockRows(uses)),
	}
}

// limitsState is the view of limits without its rows.
type limitsState struct {
	Loaded bool    `json:"loaded"`
	Failed bool    `json:"failed,omitempty"`
	Limits section `json:"limits"`
	Locks  section `json:"locks"`
}

// limitBanners are the first limits that make activities wait, without their users. More counts the other ones.
type limitBanners struct {
	Limits []limitRow `json:"limits"`
	More   int        `json:"more,omitempty"`
}

func bannersOf(sorted []*limitRow) (banners limitBanners) {
	for _, row := range sorted {
		switch {
		case row.State == "":
		case len(banners.Limits) == maxBanners:
			banners.More++
		default:
			banner := *row
			banner.Holders, banner.Waiters = users{}, users{}
			banners.Limits = append(banners.Limits, banner)
		}
	}
	return banners
}

func (v *visitor) uses() usesByName {
	uses := usesByName{make(map[string][]workflowUse), make(map[string][]workflowUse), make(map[string][]workflowUse)}
	for _, w := range v.listed {
		for _, use := range usage.Of(w) {
			byName := uses.running
			if use.Lock != nil {
				byName = uses.lockWaits
			} else if use.Waits {
				byName = uses.limitWaits
			}
			byName[use.Name] = append(byName[use.Name], workflowUse{use, w.ID})
		}
	}
	return uses
}

// limitRows returns the limits that the visitor may see, the bottleneck first.
func (v *visitor) limitRows(reading limitsReading, uses usesByName) (rows []*limitRow) {
	kinds := make(map[string]int) // by name
	for i := range reading.limits {
		kinds[reading.limits[i].Name]++
	}
	for i := range reading.limits {
		limit := &reading.limits[i]
		row := limitRowOf(limit, reading.at)
		isAmbiguous := kinds[limit.Name] > 1
		row.Command = commandFor(row, isAmbiguous || len(limit.Workers) == 0, v.options.Namespace) // a name not in use means both kinds
		if limit.Kind == limits.Queue {
			row.Holders = usersOf(uses.running[limit.Name], row.InUse)
		} else {
			row.Holders = usersOf(v.readableHolders(limit.Holders, reading.at), row.InUse)
		}
		if limit.Kind == limits.Named || !isAmbiguous { // events do not name the kind
			row.Waiters = usersOf(uses.limitWaits[limit.Name], row.Waiting)
		}
		// The name of a limit of WithLimit comes from a workflow, and may be a customer's.
		isForeign := limit.Kind == limits.Named && len(row.Holders.Workflows)+len(row.Waiters.Workflows) == 0
		if v.options.Authorize == nil || !isForeign {
			rows = append(rows, row)
		}
	}
	sortLimitRows(rows)
	return rows
}

func limitRowOf(s *limitStatus, at time.Time) *limitRow {
	row := &limitRow{
		Kind: s.Kind, Name: s.Name, State: s.state(), Until: s.NotBefore,
		InUse: len(s.Holders), Permits: s.Effective.Concurrency,
		Waiting: s.Waiters, LacksBacklog: s.Kind == limits.Queue && !s.hasBacklog,
		TokensLeft: s.TokensLeft, TokensPerMinute: s.Effective.TokensPerMinute,
		Pause:           overrideRowOf(s.Pause, 0),
		PermitsOverride: overrideRowOf(s.Concurrency, s.Base.Concurrency),
		TokensOverride:  overrideRowOf(s.TokensPerMinute, s.Base.TokensPerMinute),
	}
	if s.Waiters > 0 {
		row.WaitsSince = timeBefore(at, s.OldestWait)
	}
	return row
}

// timeBefore is rounded, so that the rows of two readings are mostly equal and need not be sent again.
func timeBefore(at time.Time, age time.Duration) time.Time {
	return at.Add(-age).Round(time.Second).UTC()
}

func overrideRowOf(o *limits.Override, base int) *overrideRow {
	if o == nil {
		return nil
	}
	return &overrideRow{Value: o.Value, Base: base, By: o.By, At: o.At, Until: o.Until}
}

// readableHolders returns the holders whose workflows the visitor may read.
func (v *visitor) readableHolders(holders []limits.Holder, at time.Time) (readable []workflowUse) {
	for _, h := range holders {
		if h.WorkflowID != "" && v.mayReadWorkflow(h.WorkflowID) {
			readable = append(readable, workflowUse{usage.Use{Task: h.Task, Since: timeBefore(at, h.Age)}, h.WorkflowID})
		}
	}
	return readable
}

// lockRows returns the locks that the visitor's workflows wait for, the longest queue first.
func (v *visitor) lockRows(uses usesByName) (rows []*limitRow) {
	for name, waits := range uses.lockWaits {
		first := slices.MinFunc(waits, func(a, b workflowUse) int { return a.Since.Compare(b.Since) })
		// A requeued waiter may still name an earlier holder.
		holder := slices.MaxFunc(waits, func(a, b workflowUse) int { return a.Lock.Since.Compare(b.Lock.Since) }).Lock
		var holders []workflowUse
		if holder.WorkflowID != "" && v.mayReadWorkflow(holder.WorkflowID) {
			holders = append(holders, workflowUse{usage.Use{Task: holder.Task, Since: holder.Since}, holder.WorkflowID})
		}
		rows = append(rows, &limitRow{
			Kind: limits.Lock, Name: name, Waiting: len(waits), WaitsSince: first.Since,
			Holders: usersOf(holders, 1), Waiters: usersOf(waits, len(waits)),
		})
	}
	sortLimitRows(rows)
	return rows
}

// sortLimitRows puts paused limits first, then the others that make activities wait, and in each part the longest queue.
func sortLimitRows(rows []*limitRow) {
	rank := func(row *limitRow) int {
		switch row.State {
		case string(limits.Paused):
			return 0
		case "":
			return 2
		}
		return 1
	}
	slices.SortFunc(rows, func(a, b *limitRow) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	})
}

// usersOf groups tasks by workflow. total is the number of all tasks, known or not.
func usersOf(uses []workflowUse, total int) users {
	byID := make(map[string]*userRow)
	for _, use := range uses {
		user := byID[use.workflowID]
		if user == nil {
			user = &userRow{ID: use.workflowID, Since: use.Since}
			byID[user.ID] = user
		}
		user.Count++
		if use.Task != "" && len(user.Tasks) < maxUserTasks {
			user.Tasks = append(user.Tasks, use.Task)
		}
		if use.Since.Before(user.Since) {
			user.Since = use.Since
		}
	}
	sorted := slices.SortedFunc(maps.Values(byID), func(a, b *userRow) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), a.Since.Compare(b.Since), cmp.Compare(a.ID, b.ID))
	})
	shown := sorted[:min(len(sorted), maxUsers)]
	for _, user := range shown {
		total -= user.Count
	}
	return users{Workflows: shown, Others: max(total, 0)}
}

// commandFor returns the command that changes the state of a limit, with N for the number that the operator chooses. No
// command ends a backoff.
func commandFor(row *limitRow, needsKind bool, namespace string) string {
	verb, arguments := "set", []string{row.Name, "N"}
	flags := []string{"--for", "30m"}
	switch limits.Reason(row.State) {
	case limits.Backoff:
		return ""
	case limits.Paused:
		verb, arguments, flags = "reset", arguments[:1], nil
	case limits.Budget:
		arguments, flags = arguments[:1], []string{"--tokens-per-minute", "N", "--for", "30m"}
	}
	if needsKind {
		flags = append(flags, "--kind", string(row.Kind))
	}
	if namespace != "" && namespace != "default" {
		flags = append(flags, "--temporal-namespace", namespace)
	}
	return view.Command("limits "+verb, arguments, flags...)
}
