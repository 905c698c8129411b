package activitytask

import (
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
)

func TestBegin_sets_the_maximum_interval_to_the_backoff_without_requeues(t *testing.T) {
	t.Parallel()
	const sec, configuredMax, configuredAttempts = time.Second, time.Minute, 10
	for name, test := range map[string]struct {
		attempt, added     int32
		present            time.Duration
		isRejected         bool
		want, wantCodeSees time.Duration
	}{
		"no requeue":            {attempt: 3, present: configuredMax, want: configuredMax, wantCodeSees: configuredMax},
		"the first run":         {attempt: 7, added: 6, present: configuredMax, want: 5*sec + 1, wantCodeSees: configuredMax},
		"the second run":        {attempt: 8, added: 6, present: 5*sec + 1, want: 10*sec + 1, wantCodeSees: configuredMax},
		"2,000 requeues":        {attempt: 2001, added: 2000, present: 5*sec + 1, want: 5*sec + 1, wantCodeSees: configuredMax},
		"at the maximum":        {attempt: 11, added: 6, present: 40*sec + 1, want: configuredMax, wantCodeSees: configuredMax},
		"after a reset":         {attempt: 1, added: 6, present: 5*sec + 1, want: configuredMax, wantCodeSees: configuredMax},
		"an operator's maximum": {attempt: 7, added: 6, present: 30 * sec, want: 30 * sec, wantCodeSees: 30 * sec},
		"a rejection":           {attempt: 7, added: 6, present: configuredMax, isRejected: true, want: configuredMax, wantCodeSees: configuredMax},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				scheduled := options{startToClose: 10 * sec, attempts: configuredAttempts + test.added}
				f := &fakeServer{
					t: t, began: time.Now(), options: scheduled.lengthen(time.Minute, 0),
					initialInterval: 5 * sec, maxInterval: test.present, keepsMaxInterval: test.isRejected,
				}
				next := task{hasConnection: true, token: rand.Text(), attempt: test.attempt, options: scheduled, started: f.began, scheduled: f.began}
				c := newClock(next, &server{service: f})
				clocks.Store(next.token, c)
				defer c.forget()

				info := activity.Info{TaskToken: []byte(next.token), RetryPolicy: &temporal.RetryPolicy{MaximumInterval: test.present}}
				Begin(t.Context(), info, Call{Known: true, Attempts: configuredAttempts, MaxInterval: configuredMax})
				Restore(&info, c)
				if seen := info.RetryPolicy.MaximumInterval; f.maxInterval != test.want || seen != test.wantCodeSees {
					t.Errorf("the server has %v, and the code sees %v; want %v and %v", f.maxInterval, seen, test.want, test.wantCodeSees)
				}
				if got := f.options.startToClose; got > scheduled.startToClose+unit || !c.IsExtendable() {
					t.Errorf("start-to-close is %v, extendable: %v; want it restored and extendable", got, c.IsExtendable())
				}
			})
		})
	}
}
