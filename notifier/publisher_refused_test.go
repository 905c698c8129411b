package notifier

import (
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestPublisher_publishes_other_workflows_when_one_is_refused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTestSink()
		p := testPublisher(t, s, PublisherOptions{})
		s.once = replyError("ERR no")
		mustPublish(t, p, status("w", "a", 1, StatusRunning))
		mustFlush(t, p)
		expect(t, s.appended(t, "w"), []string{"gap 1"})
		s.refuse["bad"] = replyError("WRONGTYPE Operation against a key holding the wrong kind of value")
		mustPublish(t, p, status("bad", "a", 1, StatusRunning), status("good", "a", 1, StatusRunning))
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		expect(t, s.appended(t, "good"), []string{"a RUNNING"})
		if got := testutil.ToFloat64(p.tel.Metrics.PublishErrors.WithLabelValues("permanent")); got != 3 { // the gap is refused too
			t.Errorf("got %v permanent errors counted; want 3", got)
		}
		if got := testutil.ToFloat64(p.tel.Metrics.PublishDrops); got != 2 {
			t.Errorf("got %v drops counted; want 2", got)
		}
	})
}
