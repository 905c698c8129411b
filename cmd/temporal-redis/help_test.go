package main

import (
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
)

func TestHelp_has_examples_and_short_lines(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"--help", "watch --help", "serve --help", "config --help", "erase --help", "locks --help", "doctor --help"} {
		_, out, _ := runCLI(t, nil, strings.Fields(args)...)
		if !strings.Contains(out, "Examples:") {
			t.Errorf("%s has no examples:\n%s", args, out)
		}
		for line := range strings.SplitSeq(out, "\n") {
			if len([]rune(line)) > cli.HelpWidth {
				t.Errorf("%s has a line of more than %d characters: %s", args, cli.HelpWidth, line)
			}
		}
	}
}
