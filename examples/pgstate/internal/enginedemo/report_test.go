package main

import (
	"slices"
	"strings"
	"testing"
)

func TestReport_fails_for_each_wrong_outcome(t *testing.T) {
	t.Parallel()
	draft := request{"draft", "Write."}
	for name, test := range map[string]struct {
		change func(*report)
		want   string
	}{
		"all is right":       {func(*report) {}, "ok    20 of 20"},
		"a missing row":      {func(r *report) { r.rows = r.rows[1:] }, "FAIL  19 of 20"},
		"a failed workflow":  {func(r *report) { r.rows[0].Status = "FAILED" }, "FAIL  19 of 20"},
		"a lost write":       {func(r *report) { r.rows[0].Journal = nil }, "FAIL  19 of 20"},
		"another config":     {func(r *report) { r.rows[0].Journal = []request{{"draft", "Read."}} }, "FAIL  19 of 20"},
		"no fencing token":   {func(r *report) { r.rows[0].IsFenced = false }, "FAIL  19 of 20"},
		"a repeated write":   {func(r *report) { r.rows[0].Journal = []request{draft, draft} }, "FAIL  1 of 21 writes"},
		"nothing restored":   {func(r *report) { r.metrics = nil }, "FAIL  0 configs"},
		"nothing to restore": {func(r *report) { r.metrics, r.seen.scheduledLate = nil, nil }, "skip  no config"},
	} {
		r := report{
			tasks:   []task{{ID: "plan"}, {ID: "draft", Prompt: "Write.", Critical: true}},
			rows:    slices.Repeat([]row{{Status: "SUCCESS", Journal: []request{draft}, IsFenced: true}}, workflows),
			metrics: metrics{"redis_source_loads_total loaded": 1},
			seen:    observations{scheduledLate: set{"run-01/draft": true}},
		}
		test.change(&r)
		var out strings.Builder
		err := r.print(&out)
		if !strings.Contains(out.String(), test.want) || (err != nil) != strings.HasPrefix(test.want, "FAIL") {
			t.Errorf("%s: got %v; want %q in\n%s", name, err, test.want, out.String())
		}
	}
}
