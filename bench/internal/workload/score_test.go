package workload

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestIdealStarts_serves_by_priority_and_age_and_skips_what_is_blocked(t *testing.T) {
	t.Parallel()
	const s = time.Second
	lock := Name{Name: "lock", Permits: 1}
	w := Workload{QueueLimit: 2, Tasks: []Task{
		{Priority: 3, Duration: 4 * s, Needs: lock},
		{Priority: 3, Duration: s, Needs: lock},
		{Priority: 3, Duration: 2 * s},
		{Priority: 3, Duration: 9 * s},
		{Priority: 1, Duration: s, Arrival: s, Group: 1},
	}}
	starts := w.IdealStarts()
	if want := []time.Duration{0, 4*s + step, 0, 3*s + 2*step, 2*s + step}; !slices.Equal(starts, want) {
		t.Fatalf("got %v; want %v", starts, want)
	}
	starts[4] += 11*s + step // its ideal wait and the slack
	if got := w.Score(starts); got != 2 {
		t.Errorf("got the score %v; want 2", got)
	}
}

func TestGenerate_returns_workloads_in_which_activities_wait(t *testing.T) {
	t.Parallel()
	withWaits := 0
	r := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		w := Generate(r)
		starts := w.IdealStarts()
		if last := slices.Max(starts); last > time.Minute {
			t.Errorf("%v: the last activity starts after %v", &w, last)
		}
		for i, task := range w.Tasks {
			if starts[i]-task.Arrival > 3*time.Second {
				withWaits++
				break
			}
		}
	}
	if withWaits < 80 {
		t.Errorf("%d of 100 workloads have a wait of over 3 s; want 80 or more", withWaits)
	}
}
