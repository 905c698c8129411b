package doctor

import (
	"slices"
	"strings"
	"testing"
)

func TestDoctor_breaks_no_word_in_a_terminal(t *testing.T) {
	t.Parallel()
	text := "a step of a workflow takes 100ms, mostly waiting in the server's queues; set history.transferProcessorMaxPollRPS to 2000 " +
		"or grant temporal-redis:a-namespace-with-a-long-name-of-many-letters:@health:{1234567}"
	for _, server := range []string{"configs", "configs redis-0.redis-headless.production.svc:6379"} {
		findings := []finding{{statusWarn, server, "persistence", text[:140]}, {statusFail, server, "commands", text}, {statusOK, server, "tls", "off"}}
		table := findingsTable(findings, 80)
		for line := range strings.Lines(table) {
			if len(line) > 80+len("\n") {
				t.Errorf("got a line of more than 80 columns: %q", line)
			}
		}
		if got, want := strings.Fields(table), strings.Fields(findingsTable(findings, 0)); !slices.Equal(got, want) {
			t.Errorf("got the words %q; want %q", got, want)
		}
	}
}
