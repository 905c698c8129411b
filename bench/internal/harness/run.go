//go:build unix

package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"regexp"
	"strconv"
	"time"
)

// Options configure a run.
type Options struct {
	// Select matches the keys of the rows to run. Defaults to all.
	Select *regexp.Regexp
	// Rounds is the number of rounds of each row. Defaults to 7.
	Rounds int
	// Quick runs few operations, only to show that every row works.
	Quick bool
	// Results is the file that gets the results, by key. Defaults to none.
	Results string
	// Out receives the table.
	Out io.Writer
	// Log receives the progress.
	Log io.Writer
}

// Run measures the selected rows one after the other and prints each as a line of a Markdown
// table. It continues after a row that fails.
func Run(ctx context.Context, rows []Row, o Options) error {
	if o.Rounds <= 0 {
		o.Rounds = 7
	}
	_, _ = fmt.Fprintln(o.Out, "| row | value (target) | ours | theirs | spread | what both sides do |\n|---|---|---|---|---|---|")
	results := map[string]result{}
	var errs []error
	found := false
	for _, row := range rows {
		if o.Select != nil && !o.Select.MatchString(row.Key) {
			continue
		}
		found = true
		start := time.Now()
		outcome, err := runRow(ctx, row, o)
		_, _ = fmt.Fprintf(o.Log, "%s took %s\n", row.Key, time.Since(start).Round(time.Second))
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", row.Key, err))
			continue
		}
		results[row.Key] = result{round(outcome.Value), round(outcome.Ours), round(outcome.Theirs), outcome.Unit, row.How}
		_, _ = fmt.Fprintln(o.Out, line(row, outcome))
	}
	if !found {
		return fmt.Errorf("no row matches %s; -list shows them", o.Select)
	}
	return errors.Join(append(errs, merge(o.Results, results))...)
}

// line is a row of the table. The value is bold if it misses its target.
func line(row Row, o Outcome) string {
	value := strconv.FormatFloat(round(o.Value), 'f', -1, 64)
	if !row.Target.Met(o.Value) {
		value = "**" + value + "**"
	}
	ours, theirs := format(o.Ours, o.Unit), format(o.Theirs, o.Unit)
	return fmt.Sprintf("| `%s` | %s (%s) | %s | %s | %.0f %% | %s |", row.Key, value, row.Target, ours, theirs, 100*o.Spread, row.How)
}

func runRow(ctx context.Context, row Row, o Options) (outcome Outcome, err error) {
	env := &Env{key: row.Key, rounds: o.Rounds, quick: o.Quick, log: o.Log}
	defer func() { err = errors.Join(err, env.close()) }()
	return row.Run(ctx, env)
}

// result is a row in the file of results.
type result struct {
	Value  float64 `json:"value"`
	Ours   float64 `json:"ours"`
	Theirs float64 `json:"theirs"`
	Unit   string  `json:"unit"`
	How    string  `json:"how"`
}

// merge writes results to the JSON file at path. It keeps the file's entries for rows that are not in results.
func merge(path string, results map[string]result) error {
	if path == "" {
		return nil
	}
	all := map[string]result{}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the results of earlier runs: %w", err)
	}
	maps.Copy(all, results)
	text, err = json.MarshalIndent(all, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644) //nolint:gosec // every user may read it
}

// round keeps three digits, because no measurement here is more precise.
func round(v float64) float64 {
	if v == 0 || math.IsNaN(v) || math.IsInf(v, 0) {
		return v
	}
	scale := math.Pow(10, 2-math.Floor(math.Log10(math.Abs(v))))
	return math.Round(v*scale) / scale
}
