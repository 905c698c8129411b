package activitytask

import (
	"testing"
	"testing/synctest"
	"time"

	"go.temporal.io/sdk/worker"
)

func TestGrace_follows_the_stop_timeout(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for name, test := range map[string]struct{ timeout, elapsed, left, fromNow time.Duration }{
		"the default":              {timeout: 30 * s, left: 10 * s, fromNow: 10 * s},
		"the default, halfway":     {timeout: 30 * s, elapsed: 15 * s, left: -5 * s, fromNow: 10 * s},
		"the default, late":        {timeout: 30 * s, elapsed: 40 * s, left: -30 * s, fromNow: 10 * s},
		"a long timeout":           {timeout: time.Hour, left: 10 * s, fromNow: 10 * s},
		"a short timeout":          {timeout: 6 * s, left: 2 * s, fromNow: 2 * s},
		"a short timeout, late":    {timeout: 6 * s, elapsed: 4 * s, left: -2 * s, fromNow: s},
		"a timeout under a second": {timeout: s * 3 / 4, left: s / 4, fromNow: s / 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, err := Configure(&worker.Options{WorkerStopTimeout: test.timeout}, "queue", 0)
			if err != nil {
				t.Fatal(err)
			}
			w.NoteStop()
			<-time.After(test.elapsed)
			if left, fromNow := w.GraceLeft(), w.GraceFromNow(); left != test.left || fromNow != test.fromNow {
				t.Errorf("%s: got %v left and %v from now; want %v and %v", name, left, fromNow, test.left, test.fromNow)
			}
		})
	}
}
