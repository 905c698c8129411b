package harness

import (
	"context"
	"fmt"
	"strconv"
)

// Row is one comparison.
type Row struct {
	// Key names the row in the table and in results.json.
	Key string
	// How says what both sides do: "ours, against theirs".
	How string
	// Target is the bound that the row's value should meet. A miss is marked in the table, but is not an error.
	Target Target
	// Run measures the row. The harness closes env afterwards.
	Run func(ctx context.Context, env *Env) (Outcome, error)
}

// Target is an upper or lower limit. The zero Target limits nothing.
type Target struct {
	relation string
	value    float64
}

// AtMost returns a target that is met by values of v or less.
func AtMost(v float64) Target { return Target{"≤", v} }

// AtLeast returns a target that is met by values of v or more.
func AtLeast(v float64) Target { return Target{"≥", v} }

// Met reports whether v meets the target.
func (b Target) Met(v float64) bool {
	switch b.relation {
	case "≤":
		return v <= b.value
	case "≥":
		return v >= b.value
	}
	return true
}

func (b Target) String() string {
	if b.relation == "" {
		return "-"
	}
	return b.relation + " " + strconv.FormatFloat(b.value, 'f', -1, 64)
}

// Outcome is the result of a row.
type Outcome struct {
	// Value is ours / theirs in most rows: the median over all rounds.
	Value float64
	// Spread is (max - min) / median of the rounds' values.
	Spread float64
	// Ours and Theirs are the medians of each side, in Unit.
	Ours, Theirs float64
	Unit         string
}

// Units of outcomes.
const (
	Microseconds = "us"
	PerSecond    = "op/s"
	Bytes        = "bytes"
	Part         = "part" // a fraction of 1
	Count        = "count"
)

// format formats a measured value with its unit, to about three significant digits.
func format(v float64, unit string) string {
	switch {
	case unit == Part:
		return fmt.Sprintf("%.0f %%", 100*v)
	case unit == Count:
		return fmt.Sprintf("%.3g", v)
	case unit == Microseconds && v >= 999_500:
		return fmt.Sprintf("%.3g s", v/1e6)
	case unit == Microseconds && v >= 1000:
		return fmt.Sprintf("%.3g ms", v/1000)
	case unit == Microseconds:
		return fmt.Sprintf("%.3g µs", v)
	}
	suffix := map[string]string{PerSecond: "/s", Bytes: "B"}[unit]
	switch {
	case v >= 1e6:
		return fmt.Sprintf("%.3g M%s", v/1e6, suffix)
	case v >= 1e4:
		return fmt.Sprintf("%.3g k%s", v/1e3, suffix)
	}
	return fmt.Sprintf("%.0f %s", v, suffix)
}
