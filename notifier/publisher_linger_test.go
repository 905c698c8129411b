package notifier

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestPublisher_sends_the_events_of_a_short_task_in_one_batch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const linger = 10 * time.Millisecond
		s, start := newTestSink(), time.Now()
		p := testPublisher(t, s, PublisherOptions{Linger: linger})
		mustPublish(t, p, status("w", "a", 1, StatusRunning))
		<-time.After(linger / 2)
		mustPublish(t, p, status("w", "a", 1, StatusSuccess))
		<-time.After(linger)
		mustPublish(t, p, status("w", "b", 1, StatusRunning))
		mustFlush(t, p) // does not linger
		expect(t, s.appended(t, "w"), []string{"a RUNNING", "a SUCCESS", "b RUNNING"})
		if len(s.appends) != 2 || s.appends[0].Sub(start) != linger || s.appends[1].Sub(start) != linger*3/2 {
			t.Errorf("got batches at %v; want them %v and %v after %v", s.appends, linger, linger*3/2, start)
		}
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}

func TestPublisher_waits_longer_only_while_many_workflows_publish(t *testing.T) {
	t.Parallel()
	const linger, busyLinger = 10 * time.Millisecond, 50 * time.Millisecond
	for name, test := range map[string]struct {
		options   PublisherOptions
		workflows int
		wait      time.Duration // after their round trip
	}{
		"few workflows":        {PublisherOptions{Linger: linger, BusyLinger: busyLinger}, 3, linger},
		"many workflows":       {PublisherOptions{Linger: linger, BusyLinger: busyLinger}, 4, busyLinger},
		"without a BusyLinger": {PublisherOptions{Linger: linger}, 4, linger},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s, start := newTestSink(), time.Now()
				p := testPublisher(t, s, test.options)
				for w := range test.workflows {
					mustPublish(t, p, status(strconv.Itoa(w), "a", 1, StatusRunning))
				}
				for _, wait := range []time.Duration{linger, test.wait} { // two round trips of one workflow follow
					<-time.After(wait)
					synctest.Wait()
					mustPublish(t, p, progress("0", "a"))
				}
				<-time.After(time.Second)
				if err := p.Close(t.Context()); err != nil {
					t.Fatal(err)
				}

				var got []time.Duration
				for _, at := range slices.Compact(s.appends) {
					got = append(got, at.Sub(start))
				}
				if want := []time.Duration{linger, linger + test.wait, linger + test.wait + linger}; !slices.Equal(got, want) {
					t.Errorf("got round trips after %v; want %v", got, want)
				}
			})
		})
	}
}

func TestPublisher_does_not_linger_until_a_small_buffer_is_full(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const events = 100
		s := newTestSink()
		p := testPublisher(t, s, PublisherOptions{Buffer: 16, Linger: time.Second})
		for range events {
			mustPublish(t, p, progress("w", "a"))
			<-time.After(time.Millisecond)
		}
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		expect(t, s.appended(t, "w"), slices.Repeat([]string{"a progress"}, events))
	})
}
