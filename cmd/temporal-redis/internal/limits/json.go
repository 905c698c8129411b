package limits

import (
	"time"

	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/screen/view"
)

// limitLine is a limit or an account in JSON.
type limitLine struct {
	Name             string        `json:"name"`
	Kind             string        `json:"kind"`
	InUse            int           `json:"in_use"`
	Limit            int           `json:"limit"` // as set in the workers' code; 0 if no worker uses it
	Override         *overrideLine `json:"override"`
	TokensPerMinute  int           `json:"tokens_per_minute"` // as set in the workers' code
	TokensOverride   *overrideLine `json:"tokens_override"`
	TokensLeft       *int          `json:"tokens_left"` // null without a budget
	Pause            *overrideLine `json:"pause"`
	PausedReason     string        `json:"paused_reason"` // operator, backoff, budget or ""
	PausedUntil      *time.Time    `json:"paused_until"`  // null if not paused, or if the pause lasts until a reset
	Waiting          int           `json:"waiting"`       // includes the task queue's backlog, if that is known
	Backlog          *int          `json:"backlog"`
	OldestWait       int64         `json:"oldest_wait_ms"`
	Workers          []string      `json:"workers"`
	IgnoringOverride int           `json:"permits_ignoring_overrides"`

	State           view.Cause   `json:"state"` // why activities wait, or ""
	StartsPerMinute float64      `json:"starts_per_minute"`
	Drain           *int64       `json:"drain_ms"` // null if nothing waits, or if it is unknown
	Grows           bool         `json:"backlog_grows"`
	LastSeen        *time.Time   `json:"last_seen"` // when the last worker was seen; null while a worker uses the limit
	Warnings        []string     `json:"warnings,omitempty"`
	Unlimited       []string     `json:"pollers_without_limit,omitempty"`
	Buckets         []bucketLine `json:"buckets,omitempty"` // only for an account
	Cause           string       `json:"cause,omitempty"`   // only for an account
}

type bucketLine struct {
	Name      string    `json:"name"`
	Left      int64     `json:"left"`
	Size      int64     `json:"size"`
	PerMinute float64   `json:"per_minute"`
	ResetsAt  time.Time `json:"resets_at,omitzero"` // only for a limit with a fixed window
}

type overrideLine struct {
	Value int        `json:"value,omitempty"` // omitted for a pause
	By    string     `json:"by"`
	At    time.Time  `json:"at"`
	Until *time.Time `json:"until"` // null if the override lasts until a reset

	Then *overrideLine `json:"then,omitempty"` // an earlier override that applies again when this one expires
}

func limitLines(views []view.Limit, now time.Time) []limitLine {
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
			OldestWait:      v.OldestWait.Milliseconds(),
			Workers:         []string{},
			State:           v.Cause(),
			StartsPerMinute: view.Rounded(v.StartsPerMinute),
			LastSeen:        timeOrNil(v.LastSeen),
			Warnings:        v.Warnings(),
			Unlimited:       v.Unlimited,
		}
		if v.Backlog != nil {
			line.Backlog = &v.Backlog.Count
		}
		if drain := v.Drain(now); drain.In > 0 {
			line.Drain, line.Grows = new(drain.In.Milliseconds()), drain.Grows
		}
		if v.Account != nil {
			line.Cause = v.Account.Cause
			for _, b := range v.Account.Buckets {
				line.Buckets = append(line.Buckets, bucketLine{b.Name, b.Left, b.Size, b.PerMinute, limitadmin.ResetOf(b)})
			}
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

func overrideLineOf(o *limitadmin.Override) *overrideLine {
	if o == nil {
		return nil
	}
	return &overrideLine{Value: o.Value, By: o.By, At: o.At, Until: timeOrNil(o.Until), Then: overrideLineOf(o.Then)}
}

func timeOrNil(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}
