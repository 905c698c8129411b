package statussource

import (
	"testing"
	"time"

	workflowpb "go.temporal.io/api/workflow/v1"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestRun_says_when_a_delayed_start_is_due(t *testing.T) {
	t.Parallel()
	created := time.Now().UTC()
	due := created.Add(time.Hour)
	for name, test := range map[string]struct {
		startsAt time.Time
		events   int64
		want     time.Time
	}{
		"an ordinary start":      {startsAt: created, events: 2},
		"a delayed start":        {startsAt: due, events: 1, want: due},
		"a run that has started": {startsAt: due, events: 5},
	} {
		info := &workflowpb.WorkflowExecutionInfo{
			StartTime: timestamppb.New(created), ExecutionTime: timestamppb.New(test.startsAt), HistoryLength: test.events,
		}
		if got := newRun(&description{WorkflowExecutionInfo: info}).state().NextAttempt; !got.Equal(test.want) {
			t.Errorf("%s: got %v; want %v", name, got, test.want)
		}
	}
}

func TestRun_starts_when_its_delay_is_over(t *testing.T) {
	t.Parallel()
	created := time.Now().Add(-time.Hour).UTC()
	for delay, want := range map[time.Duration]time.Time{0: created, time.Minute: created.Add(time.Minute), 2 * time.Hour: {}} {
		info := &workflowpb.WorkflowExecutionInfo{StartTime: timestamppb.New(created), ExecutionTime: timestamppb.New(created.Add(delay))}
		if got := newRun(&description{WorkflowExecutionInfo: info}).state().Started; !got.Equal(want) {
			t.Errorf("a delay of %v: got %v; want %v", delay, got, want)
		}
	}
}
