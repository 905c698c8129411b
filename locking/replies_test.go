package locking

import (
	"slices"
	"testing"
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
