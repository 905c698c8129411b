package main

import (
	"slices"
	"strings"
	"testing"
)

func TestReport_fails_for_each_wrong_outcome(t *testing.T) {
	t.Parallel()
	draft := request{"draft", "Write."}
	tasks := []task{{ID: "plan"}, {ID: "draft", Needs: []string{"plan"}, Prompt: "Write.", Critical: true}}
	answers := expectedRow(tasks).Answers
	withoutNeeds := expectedRow([]task{tasks[0], {ID: "draft", Prompt: "Write."}}).Answers
	afterAnotherPlan := expectedRow([]task{{ID: "plan", Prompt: "Guess."}, tasks[1]}).Answers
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
		"a repeated write":   {func(r *report) { r.rows[0].Journal = []request{draft, draft} }, "FAIL  1 of 61 writes"},
		"a repeated answer":  {func(r *report) { r.rows[0].Answers = slices.Repeat(answers, 2) }, "FAIL  2 of 62 writes"},
		"a skipped task":     {func(r *report) { r.rows[1].Answers = answers[1:] }, "FAIL  39 of 40 answers"},
		"ignored needs":      {func(r *report) { r.rows[1].Answers = withoutNeeds }, "FAIL  39 of 40 answers"},
		"a wrong note":       {func(r *report) { r.rows[1].Answers = afterAnotherPlan }, "FAIL  38 of 40 answers"},
		"nothing restored":   {func(r *report) { r.metrics = nil }, "FAIL  0 configs"},
		"nothing to restore": {func(r *report) { r.metrics, r.seen.scheduledLate = nil, nil }, "skip  no config"},
	} {
		r := report{
			tasks:   tasks,
			rows:    slices.Repeat([]row{{Status: "SUCCESS", Journal: []request{draft}, Answers: answers, IsFenced: true}}, workflows),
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
