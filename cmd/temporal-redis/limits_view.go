package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/worker"
)

// limitView is a limit as the command shows it.
type limitView struct {
	worker.LimitStatus
	backlog *int // in Temporal; nil if unknown. Waiters and OldestWait include it.
}

func (v *limitView) addBacklog(backlog int, age time.Duration) {
	v.backlog = &backlog
	v.Waiters += backlog
	v.OldestWait = max(v.OldestWait, age)
}

func (v *limitView) lacksBacklog() bool { return v.Kind == worker.QueueLimit && v.backlog == nil }

// ignoringProcesses returns the quoted names of the processes that hold a permit and ignore overrides.
func (v *limitView) ignoringProcesses() (names []string) {
	for _, holder := range v.Holders {
		if holder.IgnoresOverrides {
			names = append(names, quoted(holder.Process))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// limitTable returns a row for each limit, and below them who has changed what. See fitted for width.
func limitTable(views []limitView, width int, now time.Time) string {
	if len(views) == 0 {
		return ""
	}
	rows := [][]string{{"NAME", "KIND", "IN USE", "LIMIT", "OVERRIDE", "WAITING", "TOKENS", "PAUSED UNTIL"}}
	kinds := make(map[string]int)
	for _, v := range views {
		kinds[v.Name]++
	}
	var notes []string
	lacksBacklog := false
	for _, v := range views {
		rows = append(rows, v.row(now))
		name := quoted(v.Name)
		if kinds[v.Name] > 1 {
			name += " (" + string(v.Kind) + ")"
		}
		for _, note := range v.notes(now) {
			notes = append(notes, name+": "+note)
		}
		lacksBacklog = lacksBacklog || v.lacksBacklog()
	}
	if lacksBacklog {
		notes = append(notes, "+ and the backlog in Temporal, which --temporal counts")
	}

	var text strings.Builder
	text.WriteString(fitted(rows, width))
	if len(notes) > 0 {
		text.WriteString("\n")
	}
	for _, note := range notes {
		text.WriteString(wrapped(strings.Split(note, " "), "  ", width))
	}
	return text.String()
}

func (v *limitView) row(now time.Time) []string {
	base, override, tokens, pausedUntil := "?", none, none, none
	if v.Base.Concurrency > 0 {
		base = strconv.Itoa(v.Base.Concurrency)
	}
	if v.Concurrency != nil {
		override = strconv.Itoa(v.Concurrency.Value)
	}
	if v.Effective.TokensPerMinute > 0 {
		tokens = strconv.Itoa(v.TokensLeft)
	}
	if v.Reason != limits.Open {
		pausedUntil = clockTime(v.NotBefore, now)
	}
	waiting := strconv.Itoa(v.Waiters)
	if v.lacksBacklog() {
		waiting += "+"
	}
	return []string{quoted(v.Name), string(v.Kind), strconv.Itoa(len(v.Holders)), base, override, waiting, tokens, pausedUntil}
}

// notes returns what the row has no room for.
func (v *limitView) notes(now time.Time) (notes []string) {
	origin := func(o *limits.Override) string {
		return fmt.Sprintf("by %s at %s, until %s", quoted(o.By), clockTime(o.At, now), clockTime(o.Until, now))
	}
	if o := v.Concurrency; o != nil {
		notes = append(notes, fmt.Sprintf("set to %d %s", o.Value, origin(o)))
	}
	if o := v.TokensPerMinute; o != nil {
		notes = append(notes, fmt.Sprintf("set to %d tokens/min %s", o.Value, origin(o)))
	}
	if v.Pause != nil {
		notes = append(notes, "paused "+origin(v.Pause))
	}
	if !v.BackoffUntil.IsZero() {
		notes = append(notes, "backing off until "+clockTime(v.BackoffUntil, now))
	}
	if !v.DebtUntil.IsZero() {
		notes = append(notes, "token budget used up until "+clockTime(v.DebtUntil, now))
	}
	if v.Waiters > 0 && v.OldestWait >= time.Second {
		notes = append(notes, "the oldest waiter has waited for "+v.OldestWait.Round(time.Second).String())
	}
	if len(v.Workers) == 0 && len(v.Holders) == 0 {
		notes = append(notes, "no worker uses it now")
	}
	return notes
}

// clockTime formats a local time, with its date unless that is today's. The zero time is that of the next reset.
func clockTime(t, now time.Time) string {
	switch t = t.Local(); {
	case t.IsZero():
		return "reset"
	case t.Format(time.DateOnly) == now.Format(time.DateOnly):
		return t.Format(time.TimeOnly)
	}
	return t.Format("2006-01-02T15:04")
}

// limitLine is a limit in JSON.
type limitLine struct {
	Name             string        `json:"name"`
	Kind             string        `json:"kind"`
	InUse            int           `json:"in_use"`
	Limit            int           `json:"limit"` // in the code; 0 if no worker uses it
	Override         *overrideLine `json:"override"`
	TokensPerMinute  int           `json:"tokens_per_minute"` // in the code
	TokensOverride   *overrideLine `json:"tokens_override"`
	TokensLeft       *int          `json:"tokens_left"` // null without a budget
	Pause            *overrideLine `json:"pause"`
	PausedReason     string        `json:"paused_reason"` // operator, backoff, budget or ""
	PausedUntil      *time.Time    `json:"paused_until"`  // null also for a pause that lasts until a reset
	Waiting          int           `json:"waiting"`       // with the backlog, if that is known
	Backlog          *int          `json:"backlog"`
	OldestWait       int64         `json:"oldest_wait_ms"`
	Workers          []string      `json:"workers"`
	IgnoringOverride int           `json:"permits_ignoring_overrides"`
}

type overrideLine struct {
	Value int        `json:"value,omitempty"` // a pause has none
	By    string     `json:"by"`
	At    time.Time  `json:"at"`
	Until *time.Time `json:"until"` // null: until a reset
}

func limitLines(views []limitView) []limitLine {
	lines := make([]limitLine, 0, len(views))
	for _, v := range views {
		line := limitLine{
			Name:            v.Name,
			Kind:            string(v.Kind),
			InUse:           len(v.Holders),
			Limit:           v.Base.Concurrency,
			Override:        overrideLineOf(v.Concurrency),
			TokensPerMinute: v.Base.TokensPerMinute,
			TokensOverride:  overrideLineOf(v.TokensPerMinute),
			Pause:           overrideLineOf(v.Pause),
			PausedReason:    string(v.Reason),
			PausedUntil:     timeOrNil(v.NotBefore),
			Waiting:         v.Waiters,
			Backlog:         v.backlog,
			OldestWait:      v.OldestWait.Milliseconds(),
			Workers:         []string{},
		}
		if v.Effective.TokensPerMinute > 0 {
			line.TokensLeft = &v.TokensLeft
		}
		for _, w := range v.Workers {
			line.Workers = append(line.Workers, w.Process)
		}
		for _, holder := range v.Holders {
			if holder.IgnoresOverrides {
				line.IgnoringOverride++
			}
		}
		lines = append(lines, line)
	}
	return lines
}

func overrideLineOf(o *limits.Override) *overrideLine {
	if o == nil {
		return nil
	}
	return &overrideLine{Value: o.Value, By: o.By, At: o.At, Until: timeOrNil(o.Until)}
}

func timeOrNil(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}
