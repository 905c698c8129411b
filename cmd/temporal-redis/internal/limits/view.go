package limits

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/screen/view"
)

// ignoringProcesses returns the quoted names of the processes that hold a permit and ignore overrides.
func ignoringProcesses(l *view.Limit) (names []string) {
	for _, holder := range l.Holders {
		if holder.IgnoresOverrides {
			names = append(names, cli.Quoted(holder.Process))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// limitTable formats a table of limits and a table of accounts, each followed by notes with further details. A table
// wider than width is printed as paragraphs; see fitted.
func limitTable(all []view.Limit, width int, now time.Time) string {
	limitRows := [][]string{{"NAME", "KIND", "STATE", "IN USE", "TOKENS", "WAITING", "RATE", "DRAIN"}}
	accountRows := [][]string{{"ACCOUNT", "STATE", "WAITING", "DRAIN"}}
	kinds := make(map[string]int)
	for _, l := range all {
		kinds[l.Name]++
	}
	var notes, accountNotes []string
	lacksBacklog := false
	for _, l := range unusedLast(all) {
		name := cli.Quoted(l.Name)
		if l.Account != nil {
			accountRows = append(accountRows, []string{name, stateCell(&l), strconv.Itoa(l.Waiters), drainCell(&l, now)})
			accountNotes = appendNamed(accountNotes, name, notesOfAccount(&l, now))
			continue
		}
		limitRows = append(limitRows, limitCells(&l, now))
		if kinds[l.Name] > 1 {
			name += " (" + string(l.Kind) + ")"
		}
		notes = appendNamed(notes, name, notesOfLimit(&l, now))
		lacksBacklog = lacksBacklog || l.LacksBacklog()
	}
	if lacksBacklog {
		notes = append(notes, "+ more may wait in Temporal; --temporal counts them too")
	}
	return strings.Join(slices.Concat(paragraphs(limitRows, notes, width), paragraphs(accountRows, accountNotes, width)), "\n")
}

func unusedLast(all []view.Limit) []view.Limit {
	var used, unused []view.Limit
	for _, l := range all {
		if l.IsUnused() {
			unused = append(unused, l)
		} else {
			used = append(used, l)
		}
	}
	return append(used, unused...)
}

func appendNamed(lines []string, name string, notes []string) []string {
	if len(notes) == 0 {
		return lines
	}
	return append(lines, name+": "+strings.Join(notes, "; "))
}

// paragraphs returns up to two blocks of text: the table, if it has rows besides the headings, and the notes, if there
// are any.
func paragraphs(rows [][]string, notes []string, width int) (texts []string) {
	if len(rows) > 1 {
		texts = append(texts, cli.Fitted(rows, width))
	}
	var lines strings.Builder
	for _, note := range notes {
		lines.WriteString(cli.Wrapped(strings.Split(note, " "), "", "  ", width))
	}
	if len(notes) > 0 {
		texts = append(texts, lines.String())
	}
	return texts
}

func limitCells(l *view.Limit, now time.Time) []string {
	permits, tokens, rate := "?", cli.None, cli.None
	if l.Effective.Concurrency > 0 {
		permits = strconv.Itoa(l.Effective.Concurrency)
	}
	if l.Effective.TokensPerMinute > 0 {
		tokens = cli.Compact(float64(l.TokensLeft))
	}
	if perMinute := view.Rounded(l.StartsPerMinute); perMinute > 0 {
		rate = strconv.FormatFloat(perMinute, 'f', -1, 64) + "/min"
	}
	waiting := strconv.Itoa(l.Waiters)
	if l.LacksBacklog() {
		waiting += "+"
	}
	inUse := fmt.Sprintf("%d/%s", len(l.Holders), permits)
	return []string{cli.Quoted(l.Name), string(l.Kind), stateCell(l), inUse, tokens, waiting, rate, drainCell(l, now)}
}

var stateWords = map[view.Cause]string{
	view.NoWorkers: "no workers", view.Paused: "paused", view.Backoff: "backoff", view.Budget: "no tokens",
	view.Provider: "used up", view.Full: "full", view.Queued: "queued",
}

func stateCell(l *view.Limit) string { return cmp.Or(stateWords[l.Cause()], cli.None) }

func drainCell(l *view.Limit, now time.Time) string {
	switch drain := l.Drain(now); {
	case drain.In == 0:
		return cli.None
	case drain.Grows:
		return ">" + view.Roughly(drain.In)
	default:
		return view.Roughly(drain.In)
	}
}

func notesOfLimit(l *view.Limit, now time.Time) (notes []string) {
	switch {
	case !l.LastSeen.IsZero():
		notes = append(notes, "its last worker was seen at "+clockTime(l.LastSeen, now))
	case len(l.Workers) == 0 && len(l.Holders) == 0:
		notes = append(notes, "no worker uses it now")
	}
	origin := func(o *limitadmin.Override) string {
		text := fmt.Sprintf("by %s at %s, until %s", cli.Quoted(o.By), clockTime(o.At, now), clockTime(o.Until, now))
		switch {
		case o.Then == nil:
			return text
		case o.Then.Value == 0:
			return text + ", then paused again"
		}
		return fmt.Sprintf("%s, then %d again", text, o.Then.Value)
	}
	inCode := func(base int) string {
		if base == 0 {
			return ""
		}
		return fmt.Sprintf(" (%d in the code)", base)
	}
	if o := l.Concurrency; o != nil {
		notes = append(notes, fmt.Sprintf("set to %d%s %s", o.Value, inCode(l.Base.Concurrency), origin(o)))
	}
	if o := l.TokensPerMinute; o != nil {
		notes = append(notes, fmt.Sprintf("set to %d tokens/min%s %s", o.Value, inCode(l.Base.TokensPerMinute), origin(o)))
	}
	if l.Pause != nil {
		notes = append(notes, "paused "+origin(l.Pause))
	}
	if !l.BackoffUntil.IsZero() {
		notes = append(notes, "backing off until "+clockTime(l.BackoffUntil, now))
	}
	if !l.DebtUntil.IsZero() {
		notes = append(notes, "token budget used up until "+clockTime(l.DebtUntil, now))
	}
	if l.Drain(now).Grows {
		notes = append(notes, fmt.Sprintf("the backlog grows, %v/min arrive", view.Rounded(l.Backlog.ArrivalsPerMinute)))
	}
	if l.Waiters > 0 && l.OldestWait >= time.Second {
		notes = append(notes, "the oldest waiter has waited for "+l.OldestWait.Round(time.Second).String())
	}
	return notes
}

func notesOfAccount(l *view.Limit, now time.Time) (notes []string) {
	if !l.BackoffUntil.IsZero() {
		notes = append(notes, "paused until "+clockTime(l.BackoffUntil, now))
	}
	if l.Account.Cause != "" {
		notes = append(notes, whyRequestsWait(l.Account))
	}
	var left []string
	for _, b := range l.Account.Buckets {
		amount := fmt.Sprintf("%s of %s %s", cli.Compact(float64(max(b.Left, 0))), cli.Compact(float64(b.Size)), cli.Quoted(b.Name))
		if reset := limitadmin.ResetOf(b); !reset.IsZero() {
			notes = append(notes, amount+" left, reset at "+clockTime(reset, now))
		} else {
			left = append(left, amount)
		}
	}
	if len(left) > 0 {
		notes = append(notes, strings.Join(left, ", ")+" left")
	}
	return notes
}

// whyRequestsWait returns a note that explains why the account's requests wait. a.Cause may be just the name of one of
// the provider's rate limits, which is then expanded into a phrase.
func whyRequestsWait(a *limitadmin.AccountStatus) string {
	for _, b := range a.Buckets {
		if b.Name == a.Cause {
			return "waiting for room in the provider's limit on " + cli.Quoted(b.Name)
		}
	}
	return "requests wait: " + cli.Quoted(a.Cause)
}

// clockTime formats a local time, with its date unless that is today's. The zero time is shown as "reset", because the
// override then lasts until `limits reset`.
func clockTime(t, now time.Time) string {
	switch t = t.Local(); {
	case t.IsZero():
		return "reset"
	case t.Format(time.DateOnly) == now.Format(time.DateOnly):
		return t.Format(time.TimeOnly)
	}
	return t.Format("2006-01-02T15:04")
}
