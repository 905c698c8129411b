package main

import "time"

// The tests decode the output of --json into types of their own, as a user's program would.

type finding struct {
	Status status `json:"status"`
	Server string `json:"server"`
	Check  string `json:"check"`
	Text   string `json:"text"`
}

type status string

const (
	statusOK   status = "ok"
	statusWarn status = "warn"
	statusFail status = "fail"
)

type lockLine struct {
	Resource   string `json:"resource"`
	Holder     string `json:"holder"`
	Age        int64  `json:"age_ms"`
	TTL        int64  `json:"ttl_ms"`
	Fence      uint64 `json:"fence"`
	Waiters    *int   `json:"waiters"`
	Masters    int    `json:"masters"`
	Of         int    `json:"of"`
	Task       string `json:"task"`
	WorkflowID string `json:"workflow_id"`
	RunID      string `json:"run_id"`
	Closed     bool   `json:"closed"`
	Deadlock   int    `json:"deadlock"`
	Place      int    `json:"place"`
	Places     int    `json:"places"`
}

type limitLine struct {
	Name             string        `json:"name"`
	Kind             string        `json:"kind"`
	InUse            int           `json:"in_use"`
	Limit            int           `json:"limit"`
	Override         *overrideLine `json:"override"`
	TokensLeft       *int          `json:"tokens_left"`
	Pause            *overrideLine `json:"pause"`
	PausedUntil      *time.Time    `json:"paused_until"`
	Waiting          int           `json:"waiting"`
	IgnoringOverride int           `json:"permits_ignoring_overrides"`
	State            string        `json:"state"`
	Unlimited        []string      `json:"pollers_without_limit"`
	Buckets          []bucketLine  `json:"buckets"`
}

type bucketLine struct {
	Name      string    `json:"name"`
	Left      int64     `json:"left"`
	Size      int64     `json:"size"`
	PerMinute float64   `json:"per_minute"`
	ResetsAt  time.Time `json:"resets_at"`
}

type overrideLine struct {
	Value int        `json:"value"`
	By    string     `json:"by"`
	At    time.Time  `json:"at"`
	Until *time.Time `json:"until"`
}
