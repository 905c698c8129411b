package view

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// inspectedSource has details for each workflow, unless its worker is missing.
type inspectedSource struct {
	notifier.StatusSource
	lacksWorker bool
	queries     atomic.Int32
}

func (s *inspectedSource) QueueWithoutWorker(context.Context, string) (string, error) {
	if s.lacksWorker {
		return "contracts", nil
	}
	return "", nil
}

func (s *inspectedSource) Details(ctx context.Context, _ string) (notifier.Event, string, error) {
	s.queries.Add(1)
	if s.lacksWorker {
		<-ctx.Done()
	}
	return notifier.Event{}, "waiting for approval", ctx.Err()
}

func never() bool { return false }

func TestInspector_shares_and_bounds_its_queries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		source := new(inspectedSource)
		inspector := NewInspector(source, never)
		for _, want := range []int32{1, 2} {
			for range 100 {
				if got := inspector.Latest(t.Context(), "w"); got.Details == "" || source.queries.Load() != want {
					t.Fatalf("got %+v after %d queries; want the details after %d", got, source.queries.Load(), want)
				}
				synctest.Wait()
			}
			<-time.After(inspectEvery)
		}
		for i := range 1000 {
			inspector.Latest(t.Context(), strconv.Itoa(i))
		}
		if got := source.queries.Load() - 2; got > 4*inspectionsPerSecond {
			t.Errorf("got %d queries for 1,000 workflows; want one burst", got)
		}
	})
}

func TestInspector_does_without_details_if_no_worker_responds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		inspector, began := NewInspector(&inspectedSource{lacksWorker: true}, never), time.Now()
		got := inspector.Latest(t.Context(), "w")
		if got.Details != "" || got.QueueWithoutWorker != "contracts" || time.Since(began) > inspectionWait {
			t.Errorf("got %+v after %v; want the missing worker within %v", got, time.Since(began), inspectionWait)
		}
		<-time.After(inspectTimeout)
	})
}

func TestInspection_reports_a_missing_worker_again_only_after_a_new_check(t *testing.T) {
	t.Parallel()
	first := Inspection{QueueWithoutWorker: "contracts", queueCheckedAt: time.Unix(1, 0)}
	second := Inspection{QueueWithoutWorker: "contracts", queueCheckedAt: time.Unix(6, 0)}
	var w notifier.Workflow // an event has cleared the result of the first inspection
	if first.MarkQueue(&w, first); w.QueueWithoutWorker != "" {
		t.Error("an old check has marked the workflow again")
	}
	if second.MarkQueue(&w, first); w.QueueWithoutWorker != "contracts" {
		t.Error("a new check has not marked the workflow")
	}
}
