//go:build integration && nightly

package accounts

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

var scenarios = flag.Uint64("scenarios", 300, "how many scenarios to generate, with the seeds from SEED on")

// This test logs each scenario that misses a target. SEED=n with -scenarios 1 repeats one scenario, except for the
// jitter of backoffs. The bounds are what the transport achieves, with room for chance. doc.go has
// the figures.
func TestGenerated_scenarios_of_new_seeds(t *testing.T) {
	t.Parallel()
	var completed, rejected ratios
	var atLimits, controlAtLimits score
	for i := range *scenarios {
		s := generate(seed.Get() + i)
		got, control := s.compare(t)
		if control.completed > 0 {
			completed = append(completed, got.completed/control.completed)
		}
		isLimited := control.overLimit > control.sent/2
		if isLimited {
			rejected = append(rejected, got.overLimit/control.overLimit)
			atLimits, controlAtLimits = atLimits.plus(got), controlAtLimits.plus(control)
		}
		if got.completed < 0.8*control.completed || (isLimited && got.overLimit > control.overLimit/2) {
			t.Logf("got %+v, and the control %+v, in %v", got, control, s)
		}
	}
	t.Logf("completed calls: %v; %.1f %% are below 0.8, and %.1f %% below 0.5", completed, 100*completed.below(0.8), 100*completed.below(0.5))
	t.Logf("rejections at a limit: %v; %.1f %% are below 0.5, and %.1f %% below 1; in total %v against %v",
		rejected, 100*rejected.below(0.5), 100*rejected.below(1), atLimits.overLimit, controlAtLimits.overLimit)
	if completed.below(0.8) > 0.08 || completed.below(0.5) > 0.025 {
		t.Error("too many scenarios have completed too few calls")
	}
	if rejected.below(0.5) < 0.55 || atLimits.overLimit > controlAtLimits.overLimit/2 {
		t.Error("too many requests were rejected")
	}
}

// ratios has one number for each scenario: a count with the transport, divided by the same count with a plain client.
type ratios []float64

// below returns the share of the ratios that are below a bound.
func (r ratios) below(bound float64) float64 {
	n, _ := slices.BinarySearch(slices.Sorted(slices.Values(r)), bound)
	return float64(n) / float64(len(r))
}

func (r ratios) String() string {
	text := fmt.Sprint(len(r), " ratios")
	if len(r) == 0 {
		return text
	}
	sorted := slices.Sorted(slices.Values(r))
	for _, percent := range []int{0, 1, 5, 25, 50, 75, 95, 100} {
		text += fmt.Sprintf(", p%d %.2f", percent, sorted[(len(r)-1)*percent/100])
	}
	return text
}
