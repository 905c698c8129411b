//go:build unix

package harness

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestCompareAll_lets_each_side_go_first(t *testing.T) {
	t.Parallel()
	var order strings.Builder
	op := func(name string) Op {
		return func(context.Context, int) error {
			_, err := order.WriteString(name)
			return err
		}
	}
	rounds, err := Plan{Slices: 1, Samples: 1}.CompareAll(t.Context(), &Env{rounds: 2}, op("a"), op("b"), op("c"))
	if err != nil || len(rounds) != 2 || len(rounds[1]) != 2 || order.String() != "abc"+"bca"+"cab" {
		t.Errorf("got %v, %v, in the order %s", rounds, err, order.String())
	}
}

func TestRun(t *testing.T) {
	t.Parallel()
	row := func(key string, target Target, err error) Row {
		return Row{Key: key, How: "a; b", Target: target, Run: func(context.Context, *Env) (Outcome, error) {
			return Ratio(Microseconds, []Pair{{2, 4}, {30, 10}, {3, 4}}), err
		}}
	}
	file := filepath.Join(t.TempDir(), "results.json")
	if err := os.WriteFile(file, []byte(`{"old": {"value": 7}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	failure := errors.New("no server")
	err := Run(t.Context(), []Row{
		row("good", AtMost(0.75), nil), row("bad", AtLeast(0.8), nil),
		row("broken", Target{}, failure), row("last", Target{}, nil),
	}, Options{Out: &out, Log: io.Discard, Results: file})
	if !errors.Is(err, failure) {
		t.Errorf("got %v; want the failure of one row", err)
	}
	for _, line := range []string{
		"| `good` | 0.75 (≤ 0.75) | 3 µs | 4 µs | 333 % | a; b |",
		"| `bad` | **0.75** (≥ 0.8) |",
		"| `last` | 0.75 (-) |",
	} {
		if !strings.Contains(out.String(), line) {
			t.Errorf("no %q in\n%s", line, out.String())
		}
	}
	if text, err := os.ReadFile(file); err != nil || strings.Count(string(text), `"value"`) != 4 || !strings.Contains(string(text), `"old"`) {
		t.Errorf("results: %s, %v", text, err)
	}
}

func TestCompare_alternates_and_counts_operations(t *testing.T) {
	t.Parallel()
	var order strings.Builder
	op := func(name string) Op {
		next := 0
		return func(_ context.Context, n int) error {
			if n != next {
				t.Errorf("%s: operation %d came as %d", name, next, n)
			}
			next++
			order.WriteString(name)
			return nil
		}
	}
	plan := Plan{Slices: 2, Samples: 2, Batch: 2}
	env := &Env{rounds: 2}
	rounds, err := plan.Compare(t.Context(), env, op("a"), op("b"))
	if err != nil || len(rounds) != 2 || len(rounds[0].Ours) != 4 || len(rounds[1].Theirs) != 4 {
		t.Errorf("got %v, %v", rounds, err)
	}
	if got, want := order.String(), "aaaabbbb"+"bbbbaaaa"+"bbbbaaaa"+"aaaabbbb"+"aaaabbbb"+"bbbbaaaa"; got != want {
		t.Errorf("got %s; want %s", got, want)
	}
	if n := plan.Operations(env); n != 12 {
		t.Errorf("Operations says %d; each side with batches of 1 ran 12", n)
	}
}

func TestOutcomes_are_ratios_of_latency_or_throughput(t *testing.T) {
	t.Parallel()
	rounds := []Round{{Ours: []time.Duration{1000, 2000, 9000}, Theirs: []time.Duration{4000, 4000, 4000}}}
	for name, c := range map[string]struct {
		outcome func([]Round) Outcome
		value   float64
	}{
		"median": {Latency, 0.5}, "p99": {LatencyP99, 2.25}, "mean": {LatencyMean, 1}, "throughput": {Throughput, 1},
	} {
		if got := c.outcome(rounds).Value; got != c.value {
			t.Errorf("%s: got %v; want %v", name, got, c.value)
		}
	}
}
