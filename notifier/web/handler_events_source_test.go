package web

import (
	"testing"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

func TestStream_gets_the_end_of_a_terminated_workflow_from_the_status_source(t *testing.T) {
	t.Parallel()
	f := start(t, Options{StatusSource: sourceFunc(func(string) []notifier.Event {
		return []notifier.Event{{RunID: "r", Status: notifier.StatusFailed, Final: true, Time: time.Now()}}
	})})
	f.publish("w", notifier.Event{Status: notifier.StatusRunning, Time: time.Now().Add(-time.Minute)})
	events, _ := f.follow(streamRequest{workflow: "w"})
	expect(t, events, " RUNNING", " FAILED")
}
