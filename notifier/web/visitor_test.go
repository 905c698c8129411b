package web

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/notifier"
)

func TestList_keeps_the_row_of_a_selected_workflow_that_the_source_does_not_find(t *testing.T) {
	t.Parallel()
	var v visitor
	ev := notifier.Event{Kind: notifier.KindStatus, WorkflowID: "mapped", RunID: "run", Status: notifier.StatusRunning}
	v.selected.Apply(ev)
	v.listed = append(v.listed, v.selected.Summary())
	ev.Origin, ev.Reason = notifier.OriginSource, reason.NotFound
	v.selected.Apply(ev)
	if v.reconcile(); v.listed[0].Reason != "" {
		t.Errorf("got the reason %q; want none", v.listed[0].Reason)
	}
}
