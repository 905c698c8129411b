package notifier

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestWait_Describe(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 11, 23, 4, 0, 0, 0, time.UTC)
	before, after := now.Add(-12*time.Second), now.Add(12*time.Second)
	for want, wait := range map[string]*Wait{
		"waiting for a lock":                              nil,
		"waiting for lock customer/acme":                  {Lock: "customer/acme"},
		"waiting for lock customer/acme, held by order-9": {Lock: "customer/acme", WorkflowID: "order-9"},
		"waiting for limit anthropic (20 permits)":        {Lock: "anthropic", Places: 20},
		"waiting for lock customer/acme, held by order-9 (charge-1042) for 12s": {
			Lock: "customer/acme", Task: "charge-1042", WorkflowID: "order-9", Since: before,
		},
		"waiting for lock a, held by order-9 for 0s":                   {Lock: "a", WorkflowID: "order-9", Since: after},
		"waiting for lock a, held by order-9 for 1h1m":                 {Lock: "a", WorkflowID: "order-9", Since: now.Add(-61 * time.Minute)},
		"waiting for a: Redis restarted and grants locks again in 12s": {Lock: "a", Places: 20, GrantsAt: after},
		"waiting for api.example.com large 3fa9c1: output tokens, turn expected in 12s": {
			Account: "api.example.com large 3fa9c1", Cause: "output tokens", Until: after,
		},
	} {
		if got := wait.Describe(now); got != want {
			t.Errorf("got %q; want %q", got, want)
		}
	}
}

func TestEvent_check_covers_wait_and_parent(t *testing.T) {
	t.Parallel()
	for field, ev := range map[string]Event{
		"parent_run_id":    {ParentRunID: "\xff"},
		"parent_id":        {ParentID: "\xff"},
		"wait.lock":        {Wait: &Wait{Lock: strings.Repeat("x", 2000)}},
		"wait.task_id":     {Wait: &Wait{Task: "\xff"}},
		"wait.workflow_id": {Wait: &Wait{WorkflowID: "\xff"}},
		"wait.account":     {Wait: &Wait{Account: "\xff"}},
		"wait.since":       {Wait: &Wait{Since: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}},
		"wait.grants_at":   {Wait: &Wait{GrantsAt: time.Date(-1, 1, 1, 0, 0, 0, 0, time.UTC)}},
	} {
		ev.WorkflowID, ev.Status = "order-1", StatusWaiting
		if err := ev.check(100); !errors.Is(err, ErrInvalidEvent) || !strings.Contains(err.Error(), field) {
			t.Errorf("got %v; want an invalid event because of %s", err, field)
		}
	}
}
