package redisdial

import (
	"context"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"
)

func answeredIn(handshakes ...time.Duration) (knocks []timing) {
	for _, d := range handshakes {
		knocks = append(knocks, timing{roundTrip: ms, handshake: d, err: syscall.ECONNRESET})
	}
	return knocks
}

// unsteady returns n slow knocks that still have their turn.
func unsteady(n int) []timing {
	return slices.Repeat(answeredIn(100*ms, 200*ms), n)[:n]
}

func silent(n int) []timing {
	return slices.Repeat([]timing{{roundTrip: ms, handshake: dialTimeout, err: context.DeadlineExceeded}}, n)
}

func lastVerdict(knocks ...[]timing) (v verdict) {
	var g gauge
	for _, t := range slices.Concat(knocks...) {
		v = g.judge(t)
	}
	return v
}

func TestGauge_admits_dials_if_distance_explains_a_knock(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		knocks []timing
		dials  int
	}{
		"a near server":                {answeredIn(20 * ms), 1},
		"a queue":                      {answeredIn(30 * ms), 0},
		"a distant server":             {[]timing{{roundTrip: 100 * ms, handshake: 220 * ms}}, 1},
		"a distant queue":              {[]timing{{roundTrip: 100 * ms, handshake: 230 * ms}}, 0},
		"a busy client":                {append(silent(1), timing{roundTrip: 100 * ms, handshake: 100 * ms}), 0},
		"a client that was busy":       {[]timing{{roundTrip: 100 * ms, handshake: 900 * ms}, {roundTrip: ms, handshake: 100 * ms}}, 0},
		"a full backlog":               {[]timing{{roundTrip: 1001 * ms, handshake: 900 * ms}}, 0},
		"no reply from TCP":            {[]timing{{roundTrip: 500 * ms, err: os.ErrDeadlineExceeded}}, 0},
		"a queue after that":           {[]timing{{roundTrip: 500 * ms, err: os.ErrDeadlineExceeded}, {roundTrip: time.Second, handshake: 900 * ms}}, 0},
		"a steady time behind a proxy": {answeredIn(900*ms, 400*ms, 420*ms, 410*ms), 1},
		"only two similar times":       {answeredIn(379*ms, 400*ms, 400*ms), 0},
		"steady timeouts":              {silent(5), 0},
		"quick knocks in a row":        {answeredIn(ms, ms, ms), 4},
		"a slow knock among them":      {answeredIn(ms, ms, 90*ms, ms), 1},
		"a refusal":                    {[]timing{{roundTrip: ms, err: syscall.ECONNREFUSED}}, 128},
	} {
		if got := lastVerdict(test.knocks); got.dials != test.dials || got.opens {
			t.Errorf("%s: got %+v; want %d dials", name, got, test.dials)
		}
	}
}

func TestGauge_opens_the_gate_after_many_knocks_of_one_kind(t *testing.T) {
	t.Parallel()
	for name, knocks := range map[string][]timing{
		"quick":      slices.Repeat(answeredIn(ms), enoughQuickKnocks),
		"slow":       unsteady(enoughBadKnocks),
		"unanswered": silent(enoughBadKnocks),
	} {
		if lastVerdict(knocks[1:]).opens || !lastVerdict(knocks).opens {
			t.Errorf("%s: want the gate to open with the last of %d knocks", name, len(knocks))
		}
	}
	if lastVerdict(silent(enoughBadKnocks-1), unsteady(enoughBadKnocks-1)).opens {
		t.Error("the knocks during a hang have counted for the overload after it")
	}
	if lastVerdict([]timing{{err: syscall.ECONNREFUSED}}, slices.Repeat(answeredIn(ms), enoughQuickKnocks-1)).opens {
		t.Error("a refusal has counted as a quick knock")
	}
}

func TestGauge_pauses_longer_with_each_slow_knock(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		knocks []timing
		limit  time.Duration
	}{
		"silence":           {silent(3), 0},
		"one slow knock":    {unsteady(1), minBackoff},
		"three":             {unsteady(3), 4 * minBackoff},
		"many":              {unsteady(20), maxBackoff},
		"two quick between": {append(unsteady(20), answeredIn(ms, ms, 100*ms)...), maxBackoff / 2},
		"the end of a hang": {answeredIn(4500*ms, 3500*ms, 2500*ms, 1500*ms, 500*ms), minBackoff},
		"an early timeout":  {[]timing{{handshake: 500 * ms, err: context.DeadlineExceeded}}, 0},
	} {
		var pauses []time.Duration
		for range 1000 { // because they are random
			pauses = append(pauses, lastVerdict(test.knocks).pause)
		}
		if shortest, longest := slices.Min(pauses), slices.Max(pauses); shortest > test.limit/4 || longest < test.limit*3/4 || longest > test.limit {
			t.Errorf("%s: got pauses of %v to %v; want 0s to %v", name, shortest, longest, test.limit)
		}
	}
}
