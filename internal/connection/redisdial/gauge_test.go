package redisdial

import (
	"context"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A step is a knock, with the time that it takes. Its field began is set when it is played.
type step struct {
	timing

	tcp        time.Duration
	beganEarly bool // it was in flight during the step before, and ends with it
}

func answeredIn(handshakes ...time.Duration) (steps []step) {
	for _, d := range handshakes {
		steps = append(steps, step{handshake: d, err: syscall.ECONNRESET})
	}
	return steps
}

func silent(n int) []step {
	return slices.Repeat([]step{{handshake: time.Second, err: context.DeadlineExceeded}}, n)
}

// unsteady returns n knocks that are slow only in an overload.
func unsteady(n int) []step { return slices.Repeat(answeredIn(100*ms, 200*ms), n)[:n] }

// overload returns knocks that show an overload, and cause no pause.
func overload() []step { return answeredIn(2*time.Second, 3*time.Second, 2*time.Second) }

// endOfHang returns knocks that a server answers together.
func endOfHang() []step {
	steps := answeredIn(2700*ms, 1700*ms, 700*ms)
	steps[1].beganEarly, steps[2].beganEarly = true, true
	return steps
}

// lastVerdict plays the steps to a new gauge. Call it inside of synctest.
func lastVerdict(steps ...[]step) (v verdict) {
	g := newGauge()
	for _, s := range slices.Concat(steps...) {
		if !s.beganEarly {
			synctest.Sleep(s.tcp + s.handshake)
		}
		s.began = time.Now().Add(-s.tcp - s.handshake)
		v = g.judge(s.timing)
	}
	return v
}

func TestGauge_admits_dials_after_a_quick_knock(t *testing.T) {
	t.Parallel()
	refusal, noTCP := []step{{err: syscall.ECONNREFUSED}}, step{tcp: time.Second, err: os.ErrDeadlineExceeded}
	for name, test := range map[string]struct {
		steps [][]step
		dials int
	}{
		"a server that is busy with commands": {[][]step{answeredIn(maxLag)}, 1},
		"a queue":                             {[][]step{answeredIn(maxLag + ms)}, 0},
		"a busy server after a hang":          {[][]step{silent(3), endOfHang(), unsteady(1)}, 1},
		"a busy server with one stall":        {[][]step{answeredIn(ms, maxLag), endOfHang(), answeredIn(100 * ms)}, 1},
		"two brief stalls":                    {[][]step{answeredIn(ms, maxLag+ms, maxLag+ms, 100*ms)}, 0},
		"a short queue in an overload":        {[][]step{overload(), answeredIn(30 * ms)}, 0},
		"no queue in an overload":             {[][]step{overload(), answeredIn(20 * ms)}, 1},
		"a short queue after new silence":     {[][]step{answeredIn(ms), silent(2), answeredIn(30 * ms)}, 0},
		"a short queue after a full backlog":  {[][]step{answeredIn(ms), {noTCP, noTCP}, answeredIn(30 * ms)}, 0},
		"a distant server":                    {[][]step{answeredIn(2000*ms, 900*ms, 920*ms, 910*ms)}, 1},
		"only two similar times":              {[][]step{answeredIn(879*ms, 900*ms, 900*ms)}, 0},
		"silence":                             {[][]step{silent(5)}, 0},
		"silence after a quick knock":         {[][]step{answeredIn(ms), silent(1)}, 0},
		"quick knocks in a row":               {[][]step{unsteady(3)}, 4},
		"a slow knock among them":             {[][]step{answeredIn(ms, ms, 900*ms, ms)}, 1},
		"a refusal":                           {[][]step{refusal}, 128},
		"a quick knock after refusals":        {[][]step{slices.Repeat(refusal, 10), answeredIn(ms)}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			if got := lastVerdict(test.steps...); got.dials != test.dials || got.opens {
				t.Errorf("%s: got %+v; want %d dials", name, got, test.dials)
			}
		})
	}
}

func TestGauge_opens_the_gate(t *testing.T) {
	t.Parallel()
	// mixed has quick, slow and unanswered knocks, and takes 3 s.
	mixed := slices.Concat(answeredIn(ms, 1999*ms), silent(1))
	for name, test := range map[string]struct {
		steps    [][]step
		min, max int // in how many of 200 runs, because the time is random
	}{
		"not after six quick knocks":   {[][]step{unsteady(enoughQuickKnocks - 1)}, 0, 0},
		"after seven":                  {[][]step{unsteady(enoughQuickKnocks)}, 200, 200},
		"not after 30 s of silence":    {[][]step{silent(30)}, 0, 0},
		"in half the fleet after 45 s": {[][]step{silent(45)}, 40, 160},
		"after a minute of silence":    {[][]step{silent(61)}, 200, 200},
		"not 30 s after a hang":        {[][]step{silent(29), slices.Repeat(mixed, 10)}, 0, 0},
		"a minute after a hang":        {[][]step{silent(29), slices.Repeat(mixed, 21)}, 200, 200},
	} {
		synctest.Test(t, func(t *testing.T) {
			opened := 0
			for range 200 {
				if lastVerdict(test.steps...).opens {
					opened++
				}
			}
			if opened < test.min || opened > test.max {
				t.Errorf("%s: it has opened %d times; want %d to %d", name, opened, test.min, test.max)
			}
		})
	}
}

func TestGauge_pauses_longer_with_each_slow_knock(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		steps [][]step
		limit time.Duration
	}{
		"silence":           {[][]step{silent(3)}, 0},
		"the end of a hang": {[][]step{endOfHang()}, minBackoff},
		"a wait for TCP":    {[][]step{{{tcp: time.Second, handshake: 600 * ms}}}, 0},
		"three slow knocks": {[][]step{overload(), unsteady(3)}, 4 * minBackoff},
		"many":              {[][]step{overload(), unsteady(20)}, maxBackoff},
		"two quick between": {[][]step{overload(), unsteady(20), answeredIn(ms, ms, 100*ms)}, maxBackoff / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			var pauses []time.Duration
			for range 200 { // because they are random
				pauses = append(pauses, lastVerdict(test.steps...).pause)
			}
			if shortest, longest := slices.Min(pauses), slices.Max(pauses); shortest > test.limit/4 || longest < test.limit*3/4 || longest > test.limit {
				t.Errorf("%s: got pauses of %v to %v; want 0s to %v", name, shortest, longest, test.limit)
			}
		})
	}
}
