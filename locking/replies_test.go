package locking

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestRefusal_combines_the_replies_of_three_masters(t *testing.T) {
	t.Parallel()
	var granted error
	held := func(free ...int) error { return &refusal{free: free} }
	restarted := func(seconds int) error { return &refusal{grantsIn: time.Duration(seconds) * time.Second} }
	for name, test := range map[string]struct {
		answers  []error
		grantsIn time.Duration
		free     []int
	}{
		"all restarted, and the second one decides": {answers: []error{restarted(20), restarted(5), restarted(12)}, grantsIn: 12 * time.Second},
		"two restarted, and the first one decides":  {answers: []error{restarted(20), granted, restarted(12)}, grantsIn: 12 * time.Second},
		"one restarted, and one is down":            {answers: []error{restarted(20), granted, errOutage}, grantsIn: 20 * time.Second},
		"one restarted, and the lock is held":       {answers: []error{restarted(20), held(), held()}},
		"a permit is missing on one master only":    {answers: []error{held(2, 3), held(3), held(4, 3)}, free: []int{3}},
		"a restarted master has lost a held permit": {answers: []error{&refusal{grantsIn: time.Second, free: []int{2}}, held(2), held()}},
		"only one master has looked":                {answers: []error{held(2), granted, errOutage}, free: []int{2}},
	} {
		r := replies{masters: 3}
		for _, answer := range test.answers {
			r.add(answer)
		}
		got := r.refusal()
		if got.grantsIn != test.grantsIn || !slices.Equal(got.free, test.free) {
			t.Errorf("%s: got a grant in %v and free permits %v; want %v and %v", name, got.grantsIn, got.free, test.grantsIn, test.free)
		}
	}
}

func TestReplies_report_a_denial_rather_than_an_outage(t *testing.T) {
	t.Parallel()
	for _, answers := range [][]error{{errOutage, errDenied}, {errDenied, errOutage}} {
		r := replies{masters: 3}
		for _, answer := range answers {
			r.add(answer)
		}
		wantErr(t, r.err(), ErrDenied)
	}
}

func TestRefusal_names_the_oldest_holder_that_a_master_knows(t *testing.T) {
	t.Parallel()
	const unknown = 0
	for _, times := range [][]int64{{1, 2}, {2, 1}, {1, unknown}, {unknown, 1}} {
		r := replies{masters: 3}
		for _, at := range times {
			r.add(&refusal{holder: holder{At: at}})
		}
		if got := r.refusal().holder.At; got != 1 {
			t.Errorf("of the holders since %v, got the one since %d; want 1", times, got)
		}
	}
}

func TestQuorum_does_not_wait_for_a_slow_master_once_a_majority_agrees(t *testing.T) {
	t.Parallel()
	for _, reply := range []error{nil, errGone} {
		synctest.Test(t, func(t *testing.T) {
			q := quorum{background: newBackground(), masters: []*master{{maxSilence: silentAfter}, {}, {}}}
			defer q.tasks.Wait()
			began := time.Now()
			r := q.ask(t.Context(), func(_ context.Context, i int) error {
				if i == 0 {
					pause(time.Second)
				}
				return reply
			})
			if took := time.Since(began); took > 0 || !errors.Is(r.err(), reply) {
				t.Errorf("got %v after %v; want %v immediately", r.err(), took, reply)
			}
		})
	}
}
