package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/examples/internal/runner"
)

func TestDemo_explains_what_it_does_not_take(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"audit.yaml":                      "docs/getting-started.md; start your own from there",
		"--chaos --redis redis://h:6379":  "--chaos kills only a Redis that the demo itself starts",
		"--redis redis://h:6379 --nobody": "demo: flag provided but not defined: -nobody (see --help)",
	} {
		var out, errs bytes.Buffer
		code := run(t.Context(), strings.Fields(args), &out, &errs)
		oneLine := strings.Count(errs.String(), "\n") == 1 && out.Len() == 0
		if code != runner.ExitUsage || !strings.Contains(errs.String(), want) || !oneLine {
			t.Errorf("%s: got exit code %d, output %q, errors %q; want %d and one line with %q",
				args, code, out.String(), errs.String(), runner.ExitUsage, want)
		}
	}
}

func TestReadLog_finds_broken_promises(t *testing.T) {
	t.Parallel()
	const first, second = "2026/12/21 09:00:00 charging 42 with fencing token 7\n", "2026/12/21 09:00:03 charging 7 with fencing token 9\n"
	const end = "2026/12/21 09:00:03 charged 42\n"
	for name, test := range map[string]struct {
		log  string
		want work
	}{
		"one after the other": {first + "INFO Started Worker\n" + end + second + end, work{started: 2, maxConcurrent: 1, rising: true}},
		"two concurrently":    {first + second + end + end, work{started: 2, maxConcurrent: 2, rising: true}},
		"a lower fence":       {second + end + first + end, work{started: 2, maxConcurrent: 1}},
	} {
		if got := readLog(test.log); got != test.want {
			t.Errorf("%s: got %+v; want %+v", name, got, test.want)
		}
	}
}
